//go:build linux

package obuilder_test

import (
	"archive/tar"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/weirbuild/weir/internal/obuilder/spec"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/workerd/internal/kind/obuilder"
	"github.com/weirbuild/weir/workerd/testsupport/dockertest"
)

// A spec's Dockerfile copies the same files as the spec, to the same places.
func TestDockerfileCopiesTheSame(t *testing.T) {
	b := newFixture(t, "overlay")
	r := obuilder.Request{
		Spec: b.parse(
			`((build one ((from busybox) (shell /bin/sh -c) (run (shell "mkdir /o; printf 1 >/o/f; printf 2 >/g"))))` +
				busybox(`(workdir "/t/it's $w") (copy (src lib file) (dst /t/into/)) (copy (src lib) (dst /t/as)) (copy (src file) (dst /t/name))
		(copy (src /lib/sub/ .) (dst rel/)) (copy (src ./lib/sub) (dst ./))
		(copy (src "odd [a]*.txt" q? "a\\b" "do$l'ar\"" --x) (dst "/t/it's/"))
		(user (uid 5) (gid 6)) (copy (from (build one)) (src /o /g) (dst /t/one/)) (copy (src lib) (dst /t/))`)[1:]),
	}
	r.Context = b.writeFiles(map[string]string{"lib/a": "1", "lib/sub/b": "2", "lib/sub/link": "->../a", "file": "3", "odd [a]*.txt": "4", "odd a.txt": "no",
		"q?": "5", "qq": "no", `a\b`: "6", "ab": "no", `do$l'ar"`: "7", "--x": "8", "empty/": ""})
	err := filepath.Walk(r.Context, func(path string, info os.FileInfo, err error) error {
		if info.Mode().IsRegular() {
			err = errors.Join(err, os.Chmod(path, 0o644)) // set the mode here, because Docker keeps the sources' modes
		}
		return err
	})
	testenv.Must(t, err)
	id, _ := b.build(r)
	want := slices.Sorted(strings.Lines(b.listing(id, "t")))
	got := b.withBuildKit(r.Spec, r.Context)
	for _, line := range got {
		if !slices.Contains(want, line) {
			t.Errorf("only the Dockerfile makes %q", line)
		}
	}
	for _, line := range want {
		if !slices.Contains(got, line) {
			t.Errorf("the Dockerfile does not make %q", line)
		}
	}
}

// withBuildKit builds the Dockerfile of a spec, and lists what is in /t as listing does.
func (b *fixture) withBuildKit(s *spec.Spec, context string) (lines []string) {
	b.Helper()
	daemon := dockertest.StartBuildKit(b, b.mirror.Host)
	text, err := s.Dockerfile(true)
	if err != nil {
		b.Fatal(err)
	}
	made, tree := b.writeFiles(map[string]string{"Dockerfile": text}), filepath.Join(b.TempDir(), "tree")
	out, err := exec.Command(filepath.Join(daemon.Bin, "buildctl"), "--addr", daemon.Addr, "build", "--frontend", "dockerfile.v0",
		"--local", "context="+context, "--local", "dockerfile="+made, "--output", "type=tar,dest="+tree).CombinedOutput()
	if err != nil {
		b.Fatalf("%v: %s\n%s", err, out, text)
	}
	f, err := os.Open(tree)
	if err != nil {
		b.Fatal(err)
	}
	defer f.Close()
	for t := tar.NewReader(f); ; {
		h, err := t.Next()
		if errors.Is(err, io.EOF) {
			return lines
		}
		content, err2 := io.ReadAll(t)
		if err = errors.Join(err, err2); err != nil {
			b.Fatal(err)
		}
		name, what := strings.TrimSuffix("/"+h.Name, "/"), ""
		switch h.Typeflag {
		case tar.TypeReg:
			what = " " + string(content)
		case tar.TypeSymlink:
			what = " -> " + h.Linkname
		}
		if strings.HasPrefix(name+"/", "/t/") {
			lines = append(lines, fmt.Sprintf("%v %d:%d %s%s\n", h.FileInfo().Mode(), h.Uid, h.Gid, name, what))
		}
	}
}
