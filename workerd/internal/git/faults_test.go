//go:build linux

package git

import (
	"errors"
	"strings"
	"testing"

	"github.com/weirbuild/weir/workerd/internal/attempt/jobfault"
	"github.com/weirbuild/weir/workerd/internal/diskspace/disktest"
	"github.com/weirbuild/weir/workerd/supervise"
)

// The error of a failed command gives the cause, wherever git prints it.
func TestErrorLine(t *testing.T) {
	for output, want := range map[string]string{
		"fatal: unable to connect to h:\nh[0: 10.0.0.1]: errno=Connection refused\n\n": "unable to connect to h: h[0: 10.0.0.1]: errno=Connection refused",
		"fatal: no such ref\nfatal: clone of 'u' into 's' failed\n":                    "no such ref",
		"sh: git@h: Permission denied (publickey).\r\nfatal: Could not read from remote repository.\n" +
			"\nPlease make sure\n": "sh: git@h: Permission denied (publickey).",
		"fatal: Could not read from remote repository.\n": "Could not read from remote repository.",
		"error: that ends so:":                            "that ends so:",
		"nothing that is known":                           "nothing that is known",
		"":                                                "git printed no error",
	} {
		if got := errorLine(output); got != want {
			t.Errorf("%q: %q, want %q", output, got, want)
		}
	}
}

func TestUntrustedCertificateInEachCurlsWords(t *testing.T) {
	for _, words := range []string{
		"SSL certificate problem: unable to get local issuer certificate",
		"SSL certificate OpenSSL verify result: self-signed certificate (18)",
		"server certificate verification failed. CAfile: none CRLfile: none",
	} {
		if got := classifyFault("fatal: unable to access 'https://example.org/app.git/': " + words + "\n"); got != faultUntrusted {
			t.Errorf("%q is fault %d", words, got)
		}
	}
}

func TestSilenceBehindJumpHostIsExplained(t *testing.T) {
	const cause = "Connection timed out during banner exchange"
	output := cause + "\r\nConnection to UNKNOWN port 65535 timed out\r\nfatal: Could not read from remote repository.\n"
	if got := explainFault(output); got != cause {
		t.Errorf("got %q", got)
	}
}

func TestShortageIsTheirsWhoReportIt(t *testing.T) {
	const ofServer = "remote: fatal: Out of memory, malloc failed        \n"
	for output, want := range map[string]fault{
		ofServer + "fatal: early EOF\n":                              faultOverloaded,
		"remote: Counting\rremote: error: No space left on device\n": faultOverloaded,
		"fatal: remote error: disk quota exceeded\n":                 faultOverloaded,
		strings.Repeat(ofServer, 1000) + "fatal: early EOF, too\n":   faultOverloaded,
		"fatal: Out of memory, malloc failed\n":                      faultMachine,
		ofServer + "fatal: write error: No space left on device\n":   faultMachine,
		"error: unable to write file remote: notes\n":                faultMachine,
	} {
		kept := newOutputTail()
		_, _ = kept.Write([]byte(output)) // it cannot fail
		if got := classifyFault(kept.String()); got != want {
			t.Errorf("%.100q is fault %d, want %d", output, got, want)
		}
	}
}

// Git gives no reason when it cannot write a file's content, and removes the file, so the disk has room again.
func TestCheckoutOnFullDiskIsNotTheJobsFault(t *testing.T) {
	disktest.Disk(t, 2<<20, func(t *testing.T, dir string) {
		s, b := newServer(t), newFixture(t)
		b.work = dir
		b.jobUser = nil // a user namespace has no other user
		// the usual runner has a mount namespace without the new disk
		b.runner = &supervise.Runner{Mode: supervise.Subreaper}
		r := s.repo(t, "project")
		commit := r.commitAndPush("large", strings.Repeat("x", 4<<20))
		_, log, err := b.checkout(t.Context(), r.url, commit)
		_, isJobsFault := errors.AsType[*jobfault.Failure](err)
		if err == nil || isJobsFault || !strings.Contains(err.Error(), "large") {
			t.Errorf("got %v, want this machine's error about the file\n%s", err, log)
		}
	})
}
