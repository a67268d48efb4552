//go:build linux

package docker

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/internal/attempt/jobfault"
	"github.com/weirbuild/weir/workerd/internal/container/logins"
)

// The failed step decides who is to blame for a BuildKit error, because no list of messages can cover all
// transient errors.
func TestClassifyBuildError(t *testing.T) {
	const (
		metadata = "[internal] load metadata for r/app:1"
		from     = "[1/2] FROM r/app:1@sha256:00"
		run      = "[2/2] RUN x"
	)
	for _, c := range []struct{ step, fault, output, want string }{
		{run, `process "/bin/sh -c curl x: connection refused" did not complete successfully: exit code: 7`, "", "failure 7"},
		{run, `process "/bin/sh -c echo exit code: 75; false" did not complete successfully: exit code: 1`, "", "failure 1"},
		{run, `process "/bin/sh -c echo 'x\" did not complete successfully: exit code: 75'; exit 2" did not complete successfully: exit code: 2`,
			"", "failure 2"},
		{"", "", "dockerfile parse error on line 2: unknown instruction: exit code: 75", "failure 0"},
		{"[2/2] COPY x /", `"/x": not found`, "", "failure 0"},
		{metadata, "r/app:1: not found", "", "failure 0"},
		{metadata, "No such image: r/app:1", "", "failure 0"},
		{metadata, "image with reference r/app:1 was found but does not provide the specified platform (linux/s390x)", "", "failure 0"},
		{metadata, "unexpected status from HEAD request to https://r/v2/x: 401 Unauthorized", "", "failure 0"},
		{metadata, `failed to do request: Head "https://nosuch/v2/x": dial tcp: lookup nosuch on 10.0.0.1:53: no such host`, "", "stumble r/app:1"},
		{metadata, `failed to do request: Head "http://r/v2/app": dial tcp 10.0.0.1:80: connect: connection refused`, "", "stumble r/app:1"},
		{metadata, `failed to do request: Head "http://r/v2/app": dial tcp 10.0.0.1:80: connect: network is unreachable`, "", "stumble r/app:1"},
		{metadata, `failed to authorize: failed to fetch anonymous token: Get "https://auth/token": EOF`, "", "stumble r/app:1"},
		{from, `failed to copy: httpReadSeeker: failed open: unexpected status code http://r/v2/x: 404 Not Found`, "", "failure 0"},
		{from, "failed to copy: local error: tls: bad record MAC", "", "stumble r/app:1@sha256:00"},
		{"resolve image config for docker-image://docker.io/docker/dockerfile:1", "net/http: request canceled", "", "stumble docker.io/docker/dockerfile:1"},
		{"https://example.org/x", `Get "https://example.org/x": read: connection reset by peer`, "", "stumble https://example.org/x"},
		{exportStep, "failed to push r/pushed:1: unexpected status from PUT request to http://r:5/v2/x/blobs: " +
			"503 Service Unavailable", "", "stumble r/pushed:1"},
		{"exporting cache to registry", "error writing layer blob: EOF", "", "stumble r/cache:1"},
		{"", "", "Unavailable: error reading from server: EOF", "stumble "},
	} {
		n := &outputParser{out: &strings.Builder{}, pushes: true, request: Request{Job: contentsWith("r/pushed:1", "r/cache:1")}}
		if c.step != "" {
			s := n.newStep("a", nil, c.step)
			s.completed, s.errorText = true, c.fault
			testenv.Must(t, n.finishStep(s))
			c.output = "failed to load: " + c.fault
		}
		n.errorLine = solveError + c.output
		if got := kindOf(n.buildError()); got != c.want {
			t.Errorf("%s: %s\nis %s, want %s", c.step, c.output, got, c.want)
		}
	}
	for _, output := range []string{"", "error: listing workers for Build: failed to list workers: Unavailable: connection error"} {
		if got := kindOf((&outputParser{errorLine: output}).buildError()); got != "stumble " {
			t.Errorf("%q is %s", output, got)
		}
	}
}

func TestClassifyLayerErrors(t *testing.T) {
	const (
		first, second, cache = "a.example/one:1", "b.example/two:1", "b.example/cache:1"
		open                 = "failed to compute cache key: failed to copy: httpReadSeeker: failed open: "
	)
	for fault, want := range map[string]string{
		open + "unexpected status code https://b.example/v2/two/blobs/sha256:00: 429 Too Many Requests":     "stumble " + second,
		open + `failed to do request: Get "https://b.example/v2/cache/blobs/sha256:00": connection refused`: "stumble " + cache,
		open + "unexpected status code https://a.example/v2/one/blobs/sha256:00: 403 Forbidden":             "failure 0",
		open + "content at https://a.example/v2/one/blobs/sha256:00 not found: not found":                   "failure 0",
		"failed to prepare x as y: short read: expected 9 bytes but got 4: unexpected EOF":                  "stumble " + first,
		"failed to read expected number of bytes: unexpected EOF":                                           "stumble " + first,
		"failed to copy: read tcp 10.0.0.1:1->10.0.0.2:443: read: connection reset by peer":                 "stumble " + first,
		"failed to copy: write /var/lib/buildkit/ingest/data: no space left on device":                      "failure 0",
		`process "/bin/sh -c echo \": failed to copy: EOF" did not complete successfully: exit code: 2`:     "failure 2",
		`failed to calculate checksum of ref x: "/a: failed to copy: 503 Service Unavailable": not found`:   "failure 0",
	} {
		n := &outputParser{out: &strings.Builder{}}
		for _, name := range []string{"[a 1/1] FROM " + first, "[b 1/2] FROM " + second, cacheImportPrefix + cache} {
			n.newStep(name, nil, name)
		}
		s := n.newStep("run", nil, "[b 2/2] RUN x")
		s.completed, s.errorText = true, fault
		testenv.Must(t, n.finishStep(s))
		n.errorLine = solveError + fault
		if got := kindOf(n.buildError()); got != want {
			t.Errorf("%s\nis %s, want %s", fault, got, want)
		}
	}
}

func TestClassifyPushError(t *testing.T) {
	const progress = "The push refers to repository [r/app]\n2877b948227d: Retrying in 1 second\n"
	page := func(status string) string {
		return "<html>\r\n<head><title>" + status + "</title></head>\r\n<body>\r\n<center><h1>" + status + "</h1></center>\r\n</body>\r\n</html>\r\n"
	}
	const tooLarge = "413 Request Entity Too Large"
	for _, c := range []struct{ output, want, says string }{
		{"unknown: " + page(tooLarge), "failure 0", tooLarge},
		{fmt.Sprintf("error parsing HTTP 413 response body: invalid character '<' looking for beginning of value: %q", page(tooLarge)), "failure 0", tooLarge},
		{"unknown: Request Entity Too Large", "failure 0", tooLarge},
		{"unknown: " + page("404 Not Found"), "stumble r/app:413", "unknown: 404 Not Found"},
		{"write tcp 10.0.0.1:413->10.0.0.2:443: write: broken pipe", "stumble r/app:413", "broken pipe"},
	} {
		output := newOutputTail()
		_, _ = output.Write([]byte(progress + c.output + "\n")) // never fails
		if err := classifyPushError(output, "r/app:413"); kindOf(err) != c.want || !strings.Contains(err.Error(), c.says) {
			t.Errorf("%s\nis %s: %v", c.output, kindOf(err), err)
		}
	}
}

func contentsWith(push, cache string) *pb.DockerJob { return &pb.DockerJob{Push: push, CacheTo: cache} }

func kindOf(err error) string {
	if f, ok := errors.AsType[*jobfault.Failure](err); ok {
		return fmt.Sprint("failure ", f.ExitCode)
	}
	if s, ok := errors.AsType[*TransientError](err); ok {
		return "stumble " + s.Remote
	}
	return fmt.Sprint("another error: ", err)
}

// A failed cache import does not hide why a build has failed, and is never reported as the cause.
func TestClassifyIgnoresCacheImportErrors(t *testing.T) {
	n := &outputParser{out: &strings.Builder{}}
	for name, fault := range map[string]string{
		cacheImportPrefix + "r/cache:1": "r/cache:1: not found",
		"[2/2] RUN x":                   `process "x" did not complete successfully: exit code: 3`,
	} {
		s := n.newStep(name, nil, name)
		s.completed, s.errorText = true, fault
		testenv.Must(t, n.finishStep(s))
	}
	n.errorLine = solveError + `process "x" did not complete successfully: exit code: 3`
	if got := kindOf(n.buildError()); got != "failure 3" {
		t.Error(got)
	}
}

// However a registry words its refusal, the error advises on credentials.
func TestLoginAdvice(t *testing.T) {
	for output, advice := range map[string]bool{
		"denied: requested access to the resource is denied":                                                true,
		"pull access denied for x, repository does not exist or may require 'docker login'":                 true,
		"push r/x:1: failed to authorize: failed to fetch oauth token: unexpected status: 401 Unauthorized": true,
		"server message: insufficient_scope: authorization failed":                                          true,
		`process "/bin/sh -c rm /x: Permission denied" did not complete`:                                    false,
		`failed to compute cache key: failed to calculate checksum of ref: "/nosuch": not found`:            false,
	} {
		f := &jobfault.Failure{Text: output}
		if got := strings.Contains(addLoginAdvice(f, f, nil, logins.JobFirst, ""), "--secret docker-config:FILE"); got != advice {
			t.Errorf("%s: advice is %v", output, got)
		}
	}
}

// The engine's description names its missing features, and how to get them.
func TestProgramDescribesMissingFeatures(t *testing.T) {
	for want, p := range map[string]*Program{
		"Docker 28.2 without BuildKit":  {server: "28.2"},
		"but not for jobs with secrets": {server: "28.2", buildkit: true, buildx: "/buildx"},
	} {
		if output := p.String(); !strings.Contains(output, want) || !strings.HasSuffix(output, ": "+installBuildxAdvice) {
			t.Errorf("%q does not say %q", output, want)
		}
	}
}

// docker and buildx may report a broken connection when the daemon is up again.
func TestClassifyLostEngine(t *testing.T) {
	for _, output := range []string{"Unavailable: error reading from server: EOF", "rpc error: code = Unavailable desc = transport is closing"} {
		if got := kindOf((&outputParser{}).classifyBuildError(output)); got != "stumble " {
			t.Errorf("%q is %s", output, got)
		}
	}
}

func TestOnlyClearRefusalsEndTheRetries(t *testing.T) {
	for reason, isRefusal := range map[string]bool{
		"denied: its own words":                                      true,
		"tag invalid: its own words":                                 true,
		"unknown: 'app:1' is configured as immutable":                true,
		"error from registry: this token may only read the project":  true,
		"denied: rate limit reached":                                 false,
		"toomanyrequests: its own words":                             false,
		"unknown: read-only during maintenance":                      false,
		"unknown: slow down":                                         false,
		"error from registry: quota of requests per minute exceeded": false,
	} {
		if kind := findRefusal("push example.org/immutable:1: " + reason); (kind != "") != isRefusal {
			t.Errorf("%q counts as the refusal %q", reason, kind)
		}
	}
}

func TestImageNameNeverDecidesARetry(t *testing.T) {
	for answer, isRetried := range map[string]bool{
		"denied: its own words":                        false,
		"denied: 500 MB are not enough for team/WORD":  false,
		"tag invalid: the tag 'WORD' exists in 'WORD'": false,
		"unexpected status from PUT request to https://example.org/v2/team/WORD/manifests/WORD: 403 Forbidden": false,
		`Put "https://example.org/v2/team/WORD/manifests/WORD": EOF`:                                           true,
		"unknown: slow down with WORD:WORD":                                                                    true,
		"denied: rate limit reached":                                                                           true,
		"denied: 502 Bad Gateway":                                                                              true,
		"denied: requested access is refused (HTTP 429)":                                                       true,
		"unauthorized: the token service gave status 503":                                                      true,
		`error parsing HTTP 503 response body: "backend not found"`:                                            true,
	} {
		for _, word := range []string{"app", "ratelimit", "toomanyrequests", "unavailable", "unauthorized", "denied", "immutable", "status-503", "503"} {
			image := "example.org/team/" + word + ":" + word
			reason := "push " + image + ": " + strings.ReplaceAll(answer, "WORD", word)
			_, isTransient := classifyError(reason, image).(*TransientError)
			if got := isTransient && findRefusal(withoutNames(reason, image)) == ""; got != isRetried {
				t.Errorf("%q is retried: %v", reason, got)
			}
		}
	}
}
