// Package sealing reads the secrets of a job, and encrypts them for the workers of its pool.
package sealing
