// Package attempt is the folder for what every attempt reports, whatever its kind of job: its outcome, whose
// fault a failure is, its waits for servers, its times, and its log.
//
// Of workerd/internal, its packages may import trash, process and diskspace.
package attempt
