// Package text is the folder for parsing and formatting text.
//
// Like all of internal, its packages import nothing of weir outside internal.
package text
