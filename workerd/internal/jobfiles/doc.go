// Package jobfiles moves the files of jobs between a worker and its cluster: uploaded sources and
// inputs come in, artifacts go out, and caches stay for the next job. It runs no job, and follows no
// link that a job has made. docs/design/bundles.md describes the design.
//
// This package joins its parts transfer, caches and workspaces. It also packs artifacts, and keeps the
// directories of failed jobs.
//
// Three packages below it need no cluster: dirsync updates a kept checkout, filetimes dates sources, and
// artifacts selects and packs results. Package dirs/dirstore stores directories between jobs.
package jobfiles
