package gitexport

import "github.com/weirbuild/weir/proto/layers"

// This file has what git runs in a job when it needs an object or a filter that was not sent.

// missingFilter replaces each of the user's smudge filters, such as LFS or git-crypt, in a job. A
// file that git checks out without the real filter is a pointer or is encrypted, and must not be
// written back over the user's file. So the filter creates the same marker files as missingScript.
const missingFilter = "if test -e .git/index.lock; then : >>.git/" + layers.MissedHistory + "; mkdir -p .git/logs/refs; " +
	": >>.git/logs/refs/stash; fi; cat"

// addMissingRemote adds missingRemote to the configuration.
func addMissingRemote(files exportFiles) {
	// Use an included file. Most libraries that parse git's configuration skip includes, and so do
	// not see this remote.
	files["config"] = append(files["config"], "[include]\n\tpath = weir-remote\n"...)
	files["weir-remote"] = []byte(missingRemote)
	files["weir-missing"] = []byte(missingScript)
}

// missingRemote is git configuration that makes the export a partial clone. In an ordinary
// repository, some commands treat a missing tree as empty. In a partial clone git asks the remote
// "weir" for the tree, which runs missingScript.
//
// The file protocol is allowed because git submodule would otherwise forbid it. The second remote
// exists because git fetch and git push would choose "weir" if it were the only one. allowFilter
// lets pip clone the export. In a linked worktree, .git is no directory.
const missingRemote = `[remote "weir"]
	url = .
	uploadpack = "dir=.git; test -d .git || dir=$(git rev-parse --git-common-dir); exec sh \"$dir/weir-missing\""
	promisor = true
	partialCloneFilter = blob:none
	skipDefaultUpdate = true
	receivepack = false
[remote "weir-unused"]
	skipDefaultUpdate = true
[uploadpack]
	allowFilter = true
[protocol "file"]
	allow = always
`

// missingScript runs when git in a job needs an object that was not sent. It prints an explanation,
// and creates a marker file for the worker.
//
// If the index is locked, git is changing files and may have deleted some already. Before version
// 2.39 git would even continue and succeed, so the script removes the lock. git restore does not
// notice that, so the script also kills git, if /proc shows which process started the fetch.
//
// In that case it also creates a reflog for the stash, so that the worker withholds the command's
// changes. For the marker file alone, the worker does that only if a file is gone or shorter.
const missingScript = `echo 'weir: git needs older files or other commits than this job was sent' >&2
test -e "${0%/*}/` + layers.HeldBack + `" && cat "${0%/*}/` + layers.HeldBack + `" >&2
echo 'weir: ` + layers.MissedHistoryAdvice + `' >&2
: >>"${0%/*}/` + layers.MissedHistory + `"
if rm .git/index.lock 2>&-; then
	mkdir -p .git/logs/refs && : >>.git/logs/refs/stash
	if git version | grep -Eq ' 2\.([12][0-9]|3[0-8])\.' && test -e /proc/$PPID/stat; then
		read -r pid name state asker rest </proc/$PPID/stat
		grep -qx git /proc/$asker/comm && kill $asker
	fi
fi
exit 1
`
