// Package credentials is the folder for what proves or hides something: capability files, the cluster's
// certificates, and the secrets of jobs.
//
// Of cli/internal, its packages may import jobs, cmdenv and ui.
package credentials
