// Package jobview follows a job and its log, and tells the user why the job waits or has failed.
package jobview
