package ui

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/weirbuild/weir/internal/git/gitaddress"
	"github.com/weirbuild/weir/internal/protocol/shellcmd"
	"github.com/weirbuild/weir/internal/text/shellquote"
	"github.com/weirbuild/weir/proto/jobkind"
	"github.com/weirbuild/weir/proto/pb"
)

// ShellTitle is what lists call the command of weir shell.
const ShellTitle = "shell"

// JobTitle returns a job's name, or else its command, or else its cache hint, which may be empty.
func JobTitle(j *pb.Job) string {
	command := j.GetSummary().GetCommand()
	if command == shellquote.Join(shellcmd.Unix()) {
		command = ShellTitle
	}
	return Clean(cmp.Or(j.GetAbout().GetName(), command, ShownHint(j.GetCacheHint())))
}

// ShownHint returns a cache hint, or "" for that of a workspace, which means nothing to a person.
func ShownHint(hint string) string {
	if jobkind.IsWorkspaceHint(hint) {
		return ""
	}
	return hint
}

// JobProject returns the name of the project that a job has uploaded, such as acme/api, or "". A job from
// a list has one only after joblookup.AddProjects.
func JobProject(j *pb.Job) string {
	spec := j.GetSpec()
	if spec.GetUpload() == "" {
		return ""
	}
	name, _, isNamed := strings.Cut(spec.GetLayers().GetProject(), " #")
	if !isNamed { // a job with caches has the name as its hint
		name = spec.CacheHint
	}
	parts := strings.Split(name, "/")
	return Clean(strings.Join(parts[max(len(parts)-2, 0):], "/"))
}

// ShortRepository is the last two parts of a repository's path, such as acme/api.
func ShortRepository(url string) string {
	address, err := gitaddress.Parse(url)
	if err != nil {
		return Clean(url)
	}
	parts := strings.Split(strings.TrimSuffix(strings.Trim(address.Path, "/"), "/.git"), "/")
	short := strings.TrimSuffix(strings.Join(parts[max(len(parts)-2, 0):], "/"), ".git")
	return Clean(cmp.Or(short, address.Host))
}

// ShortCommit is the first seven digits of a job's first commit, or "". A plus follows if the job's
// upload differs from that commit.
func ShortCommit(j *pb.Job) string {
	checkout := j.GetAbout().GetCheckout()
	if commits := j.GetSummary().GetCommits(); len(commits) > 0 {
		checkout = &pb.Checkout{Commit: commits[0]}
	}
	short := Clean(fmt.Sprintf("%.7s", checkout.GetCommit()))
	if checkout.GetModified() {
		return short + "+"
	}
	return short
}

// JobSource is a job's repository or project, and its commit, such as acme/api@4f2c1ab.
func JobSource(j *pb.Job) string {
	name := cmp.Or(ShortRepository(j.GetSummary().GetRepository()), JobProject(j), ShortRepository(j.GetAbout().GetCheckout().GetRepository()))
	if commit := ShortCommit(j); commit != "" {
		return name + "@" + commit
	}
	return name
}

// JobColumns are the columns with which every list of jobs ends.
var JobColumns = []Column{{Title: "SOURCE", Room: 18, SpareRoom: 9, KeepEnd: true}, {Title: "REF", Room: 10}, {Title: "JOB", Room: 24}}

// JobCells returns the cells of JobColumns. The job may be nil.
func JobCells(j *pb.Job) []string { return []string{JobSource(j), j.GetAbout().GetRef(), JobTitle(j)} }

// DescribeJob says in a line what a job is, such as "lint (acme/api@4f2c1ab, main)". The title is
// shortened to n columns.
func DescribeJob(j *pb.Job, n int) string {
	text := Clip(JobTitle(j), n)
	if from := strings.Trim(JobSource(j)+", "+Clean(j.GetAbout().GetRef()), ", "); from != "" {
		text += " (" + from + ")"
	}
	return text
}
