//go:build linux

package main

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
)

// pushWithSubmodule is a script that pushes its directory to the repository $2, with the repository $3
// as the submodule lib. $1 is the server's address. It pushes only once, because Gitea may start a run
// for an earlier push too, and then cancel that run.
const pushWithSubmodule = `git init -q -b main; git add .
git update-index --add --cacheinfo "160000,$(git ls-remote "$1/$3" HEAD | cut -f 1),lib"
printf '[submodule "lib"]\npath = lib\nurl = ../../%s.git\n' "$3" >.gitmodules
git add .gitmodules; git -c user.name=A -c user.email=a@example.org commit -qm submodule; git push -q "$1/$2" main`

// checkSubmodules checks that a build gets submodules only if the runner has checked them out.
// Otherwise the build must work without permission to read them.
func checkSubmodules(g *gitea) error {
	const withSubmodules = "checkout@v4\n        with: {submodules: true}"
	var errs []error
	for _, w := range []workflow{
		{repository: "used-submodule", edits: []string{"checkout@v4", withSubmodules, "make test", "make -C lib test"}},
		{repository: "unused-submodule", edits: []string{"make test", "rmdir lib && make test"}, isPrivate: true},
	} {
		w.file = "github-private.yml"
		errs = append(errs, w.checkWithSubmodule(g))
	}
	return errors.Join(errs...)
}

func (w workflow) checkWithSubmodule(g *gitea) error {
	text, err := readEdited(w.file, w.edits)
	if err != nil {
		return err
	}
	dir, err := os.MkdirTemp(g.dir, "clone")
	if err != nil {
		return err
	}
	files := map[string]string{"Makefile": projectMakefile, actionPath: g.action, ".github/workflows/build.yml": text}
	for name, content := range files {
		file := filepath.Join(dir, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o755), os.WriteFile(file, []byte(content), 0o644)); err != nil {
			return err
		}
	}
	project := giteaUser + "/" + w.repository
	library := project + "-lib"
	err = errors.Join(
		g.callAPI("POST", "/user/repos", map[string]any{"name": w.repository}, nil),
		g.callAPI("POST", "/user/repos", map[string]any{"name": w.repository + "-lib", "private": w.isPrivate}, nil),
		g.pushFiles(library, "main", map[string]string{"Makefile": projectMakefile}),
		g.runProgram("sh", "-ec", `cd "$4"; `+pushWithSubmodule, "sh", g.urlWithLogin(), project, library, dir),
	)
	if err != nil {
		return err
	}
	return w.checkResult(g, result{"success", []string{"tests default"}, warningInLog})
}

// checkHiddenRepository checks that the worker can fetch a repository that is not marked as private, but needs a login.
func checkHiddenRepository(g *gitea) error {
	text, err := readEdited("github-private.yml", nil)
	if err != nil {
		return err
	}
	const repository = "limited/app"
	err = errors.Join(
		g.callAPI("POST", "/orgs", map[string]string{"username": "limited", "visibility": "limited"}, nil),
		g.callAPI("PUT", "/orgs/limited/actions/secrets/WEIR_CAPABILITY", map[string]string{"data": g.capability}, nil),
		g.callAPI("POST", "/orgs/limited/repos", map[string]string{"name": "app"}, nil),
		g.pushFiles(repository, "main", map[string]string{"Makefile": projectMakefile, actionPath: g.action, ".github/workflows/build.yml": text}),
	)
	if err != nil {
		return err
	}
	job, err := g.waitForJob(repository, "build")
	if err == nil && job.Conclusion != "success" {
		err = errors.New("the job ended with " + job.Conclusion)
	}
	return err
}

// urlWithLogin returns the server's address, with the user's password for git.
func (g *gitea) urlWithLogin() string {
	return strings.Replace(g.url, "//", "//"+g.user+":"+g.password+"@", 1)
}
