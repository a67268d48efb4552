// Package tagrun is how a client tells a worker that a job is part of a CI run for a tag.
//
// The fact travels in JobAbout.cache_branch, where a branch or pull request has its name. That is outside the spec, so
// the job keeps its identity for a retried CI step. Client and worker may be of different releases, so the text never changes.
package tagrun

import (
	"fmt"
	"strings"
)

const prefix = "tag "

// FormatCacheBranch returns the JobAbout.cache_branch of a run for a tag. It is valid for any name.
func FormatCacheBranch(tag string) string { return fmt.Sprintf("%s%+.20q", prefix, tag) }

// IsTag reports whether a GrantFiles.cache_branch, which begins with the quoted JobAbout.cache_branch, is that of a tag.
func IsTag(granted string) bool { return strings.HasPrefix(granted, `"`+prefix) }
