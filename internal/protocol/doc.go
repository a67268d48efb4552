// Package protocol is the folder for the names, texts and limits on which two of weir's programs must
// agree, and which the messages in proto do not define. Programs of different releases meet, so these
// values rarely change.
//
// Like all of internal, its packages import nothing of weir outside internal.
package protocol
