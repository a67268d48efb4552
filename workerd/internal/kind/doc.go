// Package kind has a subpackage for each kind of job. Each runs its jobs in a directory that
// package jobdir has prepared, and imports no other kind. The tests here check that all kinds
// behave alike.
package kind
