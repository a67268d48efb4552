//go:build linux

package main

import (
	"fmt"
	"net/http/cgi"
	"net/http/httptest"
	"os/exec"
	"path/filepath"
	"strings"
)

// repository is a project on a code host, with a pull request that is behind its target.
type repository struct {
	server      *httptest.Server
	url         string
	checkout    string // an agent's clone; its HEAD is base
	base        string // the target commit; it has the file "base"
	head        string // the pull request's commit, in no branch; it has the file "head"
	serverMerge string // merge of base and head, as GitHub provides it
	agentMerge  string // merge of base and head that exists only in the checkout
}

const makeRepository = `
export GIT_AUTHOR_NAME=a GIT_AUTHOR_EMAIL=a@example.org GIT_COMMITTER_NAME=a GIT_COMMITTER_EMAIL=a@example.org
git init -q --bare team/app.git; git init -q checkout; cd checkout
commit() { touch $1; git add $1; git commit -qm $1; git rev-parse HEAD; }
merge() { git checkout -q $1; git merge -q --no-edit $2; git rev-parse HEAD; }
first=$(commit first); base=$(commit base); git checkout -q $first; head=$(commit head)
server=$(merge $base $head); agent=$(merge $head $base); git checkout -q $base
git push -q ../team/app.git $base:refs/heads/main $head:refs/pull/1/head $server:refs/pull/1/merge
git fetch -q ../team/app.git main:refs/remotes/origin/main refs/pull/1/head:refs/remotes/origin/PR-1 refs/pull/1/merge:refs/remotes/origin/merged
echo $base $head $server $agent`

func serveRepository(dir string) (*repository, error) {
	git, err := exec.LookPath("git")
	if err != nil {
		return nil, err
	}
	var said strings.Builder
	cmd := exec.Command("sh", "-ec", makeRepository)
	cmd.Dir, cmd.Env, cmd.Stderr = dir, []string{"PATH=" + filepath.Dir(git) + ":/usr/bin:/bin", "HOME=" + dir}, &said
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("make a repository: %w: %s", err, &said)
	}
	r := &repository{checkout: filepath.Join(dir, "checkout")}
	if _, err := fmt.Sscan(string(out), &r.base, &r.head, &r.serverMerge, &r.agentMerge); err != nil {
		return nil, err
	}
	r.server = httptest.NewServer(&cgi.Handler{Path: git, Args: []string{"http-backend"}, Env: []string{"GIT_PROJECT_ROOT=" + dir, "GIT_HTTP_EXPORT_ALL=1"}})
	r.url = r.server.URL + "/team/app.git"
	return r, nil
}
