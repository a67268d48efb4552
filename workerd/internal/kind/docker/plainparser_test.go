//go:build linux

package docker

import (
	"bytes"
	"errors"
	"io"
	"strings"
	"testing"

	"github.com/weirbuild/weir/workerd/internal/attempt/jobfault"
)

// When Docker 20.10 cuts a line of its human-readable progress short, no part of a secret shows,
// and no other text is lost or repeated. This holds however the output is split into writes.
func TestPlainProgress(t *testing.T) {
	for name, c := range map[string]struct{ printed, want string }{
		"a value in two pieces": {`#4 [one 1/2] FROM docker.io/library/busybox
#4 sha256:08a0
#4 CACHED

#5 [one 2/2] RUN one
#5 sha256:efe0
#5 0.367 first
#5 0.367 it is hunter2-i
#5 ...

#7 [two 2/2] RUN two
#7 sha256:e6ce
#7 0.377 aside 1
#7 ...

#5 [one 2/2] RUN one
#5 sha256:efe0
#5 0.367 it is hunter2-in-two-pieces or so
#5 DONE 8.4s

#7 [two 2/2] RUN two
#7 sha256:e6ce
#7 8.465 aside 2
#7 DONE 10.6s
`, "[one 1/2] FROM docker.io/library/busybox\n---> cached\n[one 2/2] RUN one\nfirst\nit is \n[two 2/2] RUN two\naside 1\n" +
			"[one 2/2] RUN one\n*** or so\n[two 2/2] RUN two\naside 2\n"},
		"lines without an end": {`#5 [1/2] RUN one
#5 0.1 hunter2-in-two-pieces#5 ...

#6 [1/2] RUN two
#6 0.1 50 ##6 DONE 0.3s

#5 [1/2] RUN one
#5 0.1 hunter2-in-two-pieces
#5 0.2 hunter2-#5 DONE 0.4s
`, "[1/2] RUN one\n***\n[1/2] RUN two\n50 #\n[1/2] RUN one\n\n***"},
		"a line that only looks like a beginning": {`#5 [1/2] RUN one
#5 0.1 a fish
#5 ...

#6 [1/2] RUN two
#6 0.1 more fish
#6 0.1 more fish
#6 ...

#5 [1/2] RUN one
#5 0.1 a fishbone
#5 0.2 or two
#5 DONE 0.4s

#6 [1/2] RUN two
#6 0.2 more fish
#6 CANCELED
`, "[1/2] RUN one\na fis\n[1/2] RUN two\nmore fish\nmore fis\n[1/2] RUN one\nhbone\nor two\n[1/2] RUN two\nh\nmore fish"},
		"a failure": {`#5 [2/2] RUN one
#5 0.1 it is hunter2
#5 ERROR: executor failed running [/bin/sh -c one]: exit code: 9
------
 > [2/2] RUN one:
#5 0.1 it is hunter2
------
executor failed running [/bin/sh -c one]: exit code: 9
`, "[2/2] RUN one\nit is ***\n------\n > [2/2] RUN one:\n------\nexecutor failed running [/bin/sh -c one]: exit code: 9\n"},
	} {
		t.Run(name, func(t *testing.T) {
			for size := 1; size <= len(c.printed); size++ {
				var out bytes.Buffer
				p := &plainParser{to: &outputParser{out: &out, request: Request{MaskedValues: [][]byte{[]byte("hunter2-in-two-pieces")}}}}
				for rest := c.printed; rest != ""; {
					k := min(size, len(rest))
					if _, err := io.WriteString(p, rest[:k]); err != nil {
						t.Fatal(err)
					}
					rest = rest[k:]
				}
				if out.String() != c.want {
					t.Fatalf("in pieces of %d:\n%q\nwant\n%q", size, out.String(), c.want)
				}
			}
		})
	}
}

// A line of any length passes through, and is not held in memory.
func TestPlainLongLine(t *testing.T) {
	var out byteCounter
	p := &plainParser{to: &outputParser{out: &out}}
	piece := strings.Repeat("x", 1<<20)
	_, err := io.WriteString(p, "#5 [1/2] RUN one\n#5 0.1 ")
	for range 80 {
		_, more := io.WriteString(p, piece)
		err = errors.Join(err, more)
	}
	if held := cap(p.line) + cap(p.steps["#5"].linePrefix); err != nil || out < 80<<20 || held > 4<<20 {
		t.Errorf("%v, %d bytes are passed on, and %d held", err, out, held)
	}
}

// byteCounter counts the bytes written to it.
type byteCounter int

func (c *byteCounter) Write(p []byte) (int, error) {
	*c += byteCounter(len(p))
	return len(p), nil
}

// If a docker does not show which step printed a line, no step gets a secret.
func TestDockerThatMixesSteps(t *testing.T) {
	p := &Program{version: "24.0.1", buildkit: true, buildx: "/usr/libexec/docker/cli-plugins/docker-buildx"}
	err := p.Build(t.Context(), Request{Secrets: []string{"token"}}, io.Discard)
	failure, ok := errors.AsType[*jobfault.Failure](err)
	if !ok || !strings.Contains(failure.Text, "install buildx 0.20") || !strings.Contains(p.String(), "install buildx 0.20") {
		t.Errorf("%s: %v", p, err)
	}
}
