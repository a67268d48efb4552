//go:build linux

package obuilder_test

import (
	"io"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/google/go-containerregistry/pkg/name"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/remote"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/workerd/internal/container"
	"github.com/weirbuild/weir/workerd/internal/container/fetch/fetchtest"
	"github.com/weirbuild/weir/workerd/testsupport/enginetest"
)

// publish moves the tag busybox to an image with more files and another configuration.
func (b *fixture) publish(change func(*v1.ConfigFile), files ...fetchtest.Entry) (digest string) {
	b.Helper()
	must := func(err error) {
		b.Helper()
		if err != nil {
			b.Fatal(err)
		}
	}
	layers, err := fetchtest.Image(b, nil, files).Layers()
	must(err)
	img, err := mutate.AppendLayers(enginetest.Busybox(b), layers...)
	must(err)
	config, err := img.ConfigFile()
	must(err)
	change(config)
	img, err = mutate.ConfigFile(img, config)
	must(err)
	ref, err := name.ParseReference(b.mirror.Host+"/library/busybox", name.Insecure)
	must(err)
	must(remote.Write(ref, img))
	hash, err := img.Digest()
	must(err)
	return hash.String()
}

func TestPullMovesTheTag(t *testing.T) {
	b := newFixture(t, "overlay")
	version := func(v string) string {
		return b.publish(func(*v1.ConfigFile) {}, fetchtest.File("version", "version "+v+"\n", 0o644))
	}
	build := func(pull bool, want string) (id string) {
		t.Helper()
		r := b.request(`(run (shell "cat /version"))`)
		r.Pull = pull
		id, log := b.build(r)
		if !regexp.MustCompile(`(?s)` + want).MatchString(log) {
			t.Errorf("pull %v: want %s; log:\n%s", pull, want, log)
		}
		return id
	}
	const kept, fresh = ` \(resolved \S+ ago; --pull resolves it again\)\n`, ` \(resolved just now\)\n`
	one := version("1")
	build(false, one+fresh+".*version 1\n---> saved")
	build(true, one+fresh+"---> using.*version 1\n---> using")
	two := version("2")
	build(false, one+kept+".*version 1\n---> using")
	build(true, two+fresh+".*version 2\n---> saved")
	b.close()
	b.open("overlay")
	build(false, two+kept+".*version 2\n---> using")

	// Once the new image is gone, the tag does not return to the old one.
	newer, _ := b.build(b.request(""))
	testenv.Must(t, b.Delete(newer))
	build(false, two+fresh+".*version 2\n---> saved")
	version("1")
	build(true, one+fresh+"---> using.*version 1\n---> using")
	build(false, one+kept+".*version 1\n---> using")
	if _, err := b.Prune(t.Context(), time.Now(), 100); err != nil || b.Count() != 0 {
		t.Errorf("%d results are left: %v", b.Count(), err)
	}
}

func TestImageForAnotherPlatform(t *testing.T) {
	b := newFixture(t, "overlay")
	foreign := "\x7fELF\x02\x02\x01" + strings.Repeat("\x00", 9) + "\x00\x02\xff\xfe" + strings.Repeat("\x00", 100)
	b.publish(func(c *v1.ConfigFile) { c.Architecture = "mips" }, fetchtest.File("foreign", foreign, 0o755))
	const says = "the image is for linux/mips, and this worker runs linux/"
	b.mustFail(b.request(`(shell /foreign) (run (shell x))`), says)
	_, err := runCommand(t.Context(), b.Engine, "busybox", container.Command{Argv: []string{"/foreign"}, Dir: "/"}, io.Discard)
	if err == nil || !strings.Contains(err.Error(), says) {
		t.Errorf("a command: %v", err)
	}
	if _, log := b.build(b.request(`(run (shell true))`)); !strings.Contains(log, says) {
		// The log notes the other platform, but programs that can run here still do.
		t.Errorf("log:\n%s", log)
	}
	b.publish(func(c *v1.ConfigFile) { c.OS = "windows" })
	r := b.request("")
	r.Pull = true
	b.mustFail(r, "is for windows/")
}

// A step's options are part of its cache key, and a failure names the step.
func TestStepOptionsAndFailure(t *testing.T) {
	b := newFixture(t, "overlay")
	r := b.request(`(run (shell "grep /dev/shm /proc/mounts | grep -o 'size=[0-9]*k'"))`)
	for size, want := range map[int64]string{0: "size=65536k\n---> saved", 1 << 30: "size=1048576k\n---> saved"} {
		r.ShmBytes = size
		if _, log := b.build(r); !strings.Contains(log, want) {
			t.Errorf("want %q; log:\n%s", want, log)
		}
	}
	b.mustFail(b.request(`(run (shell "exit 4"))`), `(run (shell "exit 4")): the command exited with code 4`)
	for network, hinted := range map[string]bool{"": true, "(network host)": false} {
		var log strings.Builder
		_, err := b.Build(t.Context(), b.request(`(run `+network+` (shell "echo Could not resolve host; false"))`), &log)
		if err == nil || strings.Contains(log.String(), "add (network private)") != hinted {
			t.Errorf("%v; log:\n%s", err, &log)
		}
	}
}

func TestWorkerUmaskDoesNotAffectBuilds(t *testing.T) {
	defer syscall.Umask(syscall.Umask(0o077))
	forEachStore(t, func(b *fixture) {
		r := b.request(`(user (uid 1000) (gid 1000)) (workdir /a/b) (copy (src d) (dst /d))
			(run (network host) (cache (c (target /var/c))) (secrets (s (target /run/secrets/s)))
				(shell "echo $(umask; stat -c %a / /a /d /d/f /var /var/c /run/secrets /etc/hosts; cat /run/secrets/s)"))`)
		r.Context, r.Secrets = b.writeFiles(map[string]string{"d/f": ""}), map[string][]byte{"s": []byte("hunter2")}
		if _, log := b.build(r); !strings.Contains(log, "\n0022 755 755 755 644 755 755 755 644 ***\n") {
			b.Errorf("log:\n%s", log)
		}
	})
}
