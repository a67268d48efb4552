// Package capfile writes capability files. It mints a capability so that an interruption loses no
// secret, adds the keys of pools, and refreshes a file's addresses and CAs.
package capfile
