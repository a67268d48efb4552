//go:build linux

package obuilder_test

import (
	"bytes"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weirbuild/weir/workerd/enginetest"
	"github.com/weirbuild/weir/workerd/internal/container/logins"
	"github.com/weirbuild/weir/workerd/internal/kind/obuilder"
)

// Only a build with a login for a private image gets it, even from the cache. The cached image, and the
// steps on it, cannot be used to bypass the registry.
func TestPrivateImages(t *testing.T) {
	b := newFixture(t, "overlay")
	image := enginetest.ServePrivate(t)
	as := func(user, password string) obuilder.Request {
		t.Helper()
		r := obuilder.Request{Spec: b.parse("((from " + image + ") (shell /bin/sh -c) (run (shell \"echo ran\")))")}
		if user != "" {
			var err error
			if r.Logins, err = logins.Of(map[string][]byte{logins.Secret: enginetest.DockerConfig(image, user, password)}); err != nil {
				t.Fatal(err)
			}
		}
		return r
	}
	const refused = "the registry denied access"
	b.mustFail(as("", ""), refused)
	if _, log := b.build(as(enginetest.Ann, enginetest.AnnPassword)); !strings.Contains(log, "\nran\n---> saved as ") {
		t.Errorf("the log is\n%s", log)
	}
	if _, log := b.build(as(enginetest.Ann, enginetest.AnnPassword)); strings.Contains(log, "saved as") || !strings.Contains(log, "\nran\n---> using ") {
		t.Errorf("the second log is\n%s", log)
	}
	b.mustFail(as("", ""), refused)
	b.mustFail(as(enginetest.Bob, enginetest.BobPassword), refused)
	b.mustFail(as(enginetest.Ann, "hunter2-guessed"), refused)
	checkNoFileContains(t, b.root, "hunter2")
}

// checkNoFileContains checks that no file contains a text.
func checkNoFileContains(t *testing.T, dir, text string) {
	t.Helper()
	err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || !d.Type().IsRegular() {
			return err
		}
		content, err := os.ReadFile(path)
		if bytes.Contains(content, []byte(text)) {
			t.Errorf("%q is in %s", text, path)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}
