// Package backup reads and writes snapshot files: a cluster's replicated state, with a header that
// says where and when it was made, and a SHA-256 of all of it at the end.
//
// A reader gets the whole file or an error: a damaged or truncated file is never mistaken for a
// valid, smaller snapshot. The package does not store files.
package backup
