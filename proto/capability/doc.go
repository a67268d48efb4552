// Package capability reads and writes capabilities. A capability is one line of text that gives
// access to a cluster:
//
//	weir://TOKEN@host1:7000,host2:7000/?end=&ca=sha256:...&pool=linux&end=
//
// It contains a secret token, the addresses to try, the pins of the cluster's certificate
// authorities (several while one replaces another), and hints. Its parameters begin and end with
// "end=", which shows whether the end of the line is missing. Lines of older releases have no such
// marks.
//
// Printing, logging or formatting a capability or token never shows a secret, not even inside
// another value; only Reveal does. Errors quote no input. The package does not decide what a token
// may do, and does not connect to anything.
package capability
