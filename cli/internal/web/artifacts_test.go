//go:build linux

package web_test

import (
	"bytes"
	"crypto/rand"
	"fmt"
	"html"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/weirbuild/weir/cli/internal/web"
	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/mtls"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/scheduler"
	"github.com/weirbuild/weir/scheduler/clustertest"
	"github.com/weirbuild/weir/workerd"
)

const oddFileName = "<b>\"a&b=%2f #\r\n\xff\u202e.html"

// artifactSite is a test web site with a finished job whose artifacts are the files in dir.
type artifactSite struct {
	*world
	visitor *visitor
	ci      capability.Capability
	job     uint64
	page    string
	dir     string

	hasSecret bool // the worker marks the artifacts
}

func TestArtifacts(t *testing.T) {
	w := startCluster(t, 1)
	s := &artifactSite{world: w, ci: w.NewClient("ci"), dir: t.TempDir()}
	large := make([]byte, 9<<20)
	rand.Read(large)
	w.must(os.WriteFile(filepath.Join(s.dir, "large"), large, 0o755))
	w.must(os.WriteFile(filepath.Join(s.dir, oddFileName), []byte("<script>alert(1)</script>"), 0o644))
	s.runShell("mkdir empty many; ln large large2; ln -s /etc/passwd link; cd many; seq 100 399 | xargs touch")
	s.storeArtifacts()
	at, _ := w.serve(web.Options{Capability: w.Admin, BaseURL: "http://ci.example.org"})
	s.visitor, s.page = w.newVisitor(at), fmt.Sprint("/job/", s.job)

	s.testList()
	s.testArchive()
	s.testRights()
	s.testLostPieces()
	s.testExpiry()
}

func TestOnlyVisitorsWhoSignInLearnOfASecretInAReport(t *testing.T) {
	w := startCluster(t, 1)
	s := &artifactSite{world: w, ci: w.NewClient("ci"), dir: t.TempDir(), hasSecret: true}
	s.runShell(`echo '<testsuite><testcase name="login"><failure message="swordfish"/></testcase></testsuite>' >junit.xml`)
	s.storeArtifacts()
	at, _ := w.serve(web.Options{Capability: w.Admin, BaseURL: "http://ci.example.org", Public: true})
	page, deletion := fmt.Sprint("/job/", s.job), fmt.Sprint("weir job delete-artifacts ", s.job)
	w.Wait("the page to show the report", func() bool { // the page leaves out a report that loads slowly
		_, _, text := w.newVisitor(at).request(page, nil, signedAs(s.ci))
		return strings.Contains(text, deletion) && !strings.Contains(text, "swordfish")
	})
	var text string
	w.Wait("the public page to show the report", func() bool {
		_, _, text = w.newVisitor(at).request(page, nil)
		return strings.Contains(text, "1 of 1 test failed")
	})
	for _, word := range []string{"secret", "swordfish", "artifacts have all", deletion} {
		if strings.Contains(text, word) {
			t.Errorf("the public page has %q:\n%s", word, text)
		}
	}
	if strings.Contains(text, "junit.xml</a>") {
		t.Errorf("the public page lists the report:\n%s", text)
	}
	jobsOnly, _ := w.serve(web.Options{Capability: w.Admin, BaseURL: "http://ci.example.org", PublicJobs: true})
	for _, site := range []string{at, jobsOnly} {
		for _, path := range []string{"/artifacts", "/artifact?name=junit.xml", "/artifacts.tar"} {
			if code, _, _ := w.newVisitor(site).request(page+path, nil, signedAs(s.ci)); code != http.StatusOK {
				t.Errorf("%s, signed in: status %d", path, code)
			}
			if code, _, text := w.newVisitor(site).request(page+path, nil); code != http.StatusForbidden || strings.Contains(text, "swordfish") {
				t.Errorf("%s, anonymous: status %d\n%s", path, code, text)
			}
		}
	}
}

func (s *artifactSite) runShell(script string, args ...string) {
	s.t.Helper()
	cmd := exec.Command("sh", append([]string{"-ec", script, "sh"}, args...)...)
	cmd.Dir = s.dir
	if said, err := cmd.CombinedOutput(); err != nil {
		s.t.Fatalf("%s: %v\n%s", script, err, said)
	}
}

// storeArtifacts runs a job, and uploads the files in its worker's name.
func (s *artifactSite) storeArtifacts() {
	worker, state := s.NewPool("files", &pb.PoolConfig{LeaseTtlMs: time.Hour.Milliseconds()}), filepath.Join(s.t.TempDir(), "state")
	s.StartWorker(worker, "files", "w2", 1, s.builds, func(c *workerd.Config) { c.StateDir = state })
	r, err := s.Client(s.ci).Submit(s.Context(), &pb.SubmitRequest{Pool: "files", Spec: clustertest.Job("hold", "files")})
	s.must(err)
	s.job = r.Job
	proof := &pb.LeaseProof{Job: s.job, Pool: "files", Worker: "w2"}
	s.Wait("the job to start", func() bool {
		j, _ := s.admin.Jobs().GetJob(s.Context(), &pb.GetJobRequest{Id: s.job})
		for _, a := range j.GetAttempts() {
			proof.Lease = a.Lease
		}
		return proof.Lease != 0
	})
	proof.InstanceKey, err = mtls.ReadSecret(filepath.Join(state, "instance-key"))
	s.must(err)
	root, err := os.OpenRoot(s.dir)
	s.must(err)
	defer root.Close()
	selection, err := bundle.All(root, bundle.Limits{})
	s.must(err)
	scratch, err := os.Create(filepath.Join(s.t.TempDir(), "packed"))
	s.must(err)
	defer scratch.Close()
	packed, err := bundle.Pack(s.Context(), root, selection, scratch, bundle.PackOptions{})
	s.must(err)
	packed.Manifest.SecretInReports = s.hasSecret
	packed.Manifest.LeftOutFiles = 2
	_, err = s.Client(worker).UploadBundle(s.Context(), &pb.BeginUploadRequest{Kind: pb.BundleKind_BUNDLE_ARTIFACTS, Proof: proof}, packed, nil)
	s.must(err)
	s.builds.Release("files")
	s.waitForCompleteLog(s.job)
}

func signedAs(c capability.Capability) func(*http.Request) {
	return func(r *http.Request) { r.Header.Set("Authorization", "Bearer "+c.Reveal()) }
}

func (s *artifactSite) checkPage(path string, want int, words ...string) string {
	s.t.Helper()
	code, _, text := s.visitor.request(s.page+path, nil, signedAs(s.ci))
	for _, word := range append(words, "") {
		if code != want || !strings.Contains(text, word) {
			s.t.Fatalf("%s: status %d; want %d and %q in\n%.3000s", path, code, want, word, text)
		}
	}
	return text
}

// download fetches a path, and returns the header, the body and any error from reading the body.
func (s *artifactSite) download(path string) (http.Header, []byte, error) {
	s.t.Helper()
	r, err := http.NewRequestWithContext(s.Context(), http.MethodGet, s.visitor.at+path, nil)
	s.must(err)
	r.Host = "ci.example.org"
	signedAs(s.ci)(r)
	reply, err := s.visitor.http.Do(r)
	s.must(err)
	defer reply.Body.Close()
	h := reply.Header
	if reply.StatusCode != http.StatusOK || h.Get("Content-Type") != "application/octet-stream" || h.Get("X-Content-Type-Options") != "nosniff" ||
		!strings.HasSuffix(h.Get("Content-Security-Policy"), "; sandbox") || reply.ContentLength < 0 {
		s.t.Fatalf("%s: %s, %v", path, reply.Status, h)
	}
	body, err := io.ReadAll(reply.Body)
	return h, body, err
}

func (s *artifactSite) testList() {
	s.Wait("the job's page to list artifacts", func() bool { // the page leaves out artifacts whose index loads slowly
		return strings.Contains(s.checkPage("", http.StatusOK), "List all 305")
	})
	s.checkPage("", http.StatusOK, "2 files are missing")
	text := s.checkPage("/artifacts", http.StatusOK, "&lt;b&gt;", "link to /etc/passwd", "empty directory", "1 to 200 of 305", "page=2")
	s.checkPage("/artifacts?page=2", http.StatusOK, "201 to 305 of 305", ">many/399<")
	s.checkPage("/artifacts?page=3", http.StatusNotFound)
	s.checkPage("/artifacts?page=0", http.StatusBadRequest)
	for _, name := range []string{"link", "many", "../large", ""} {
		s.checkPage("/artifact?name="+name, http.StatusNotFound)
	}
	links := regexp.MustCompile(`href="([^"]*/artifact\?name=[^"]*)"`).FindAllStringSubmatch(text, 4)
	for i, file := range []struct{ name, saved string }{
		{oddFileName, `"<b>_a&b=_2f #____.html"`}, {"large", "large"}, {"large2", "large2"}, {"many/100", "100"},
	} {
		want, err := os.ReadFile(filepath.Join(s.dir, file.name))
		s.must(err)
		h, got, err := s.download(html.UnescapeString(links[i][1]))
		if err != nil || !bytes.Equal(got, want) || h.Get("Content-Disposition") != "attachment; filename="+file.saved {
			s.t.Errorf("%q: %d bytes of %d, %v, %v", file.name, len(got), len(want), err, h)
		}
	}
}

func (s *artifactSite) testArchive() {
	_, archive, err := s.download(s.page + "/artifacts.tar")
	s.must(err)
	to := s.t.TempDir()
	s.must(os.WriteFile(filepath.Join(to, "all.tar"), archive, 0o600))
	s.runShell(`tar -x -f "$1/all.tar" -C "$1"; diff -r --no-dereference . "$1/job-$2"; cd "$1/job-$2"; [ -x large ]; [ large -ef large2 ]`,
		to, fmt.Sprint(s.job))
}

// testRights checks that access depends on the visitor's capability, not on the site's.
func (s *artifactSite) testRights() {
	other := signedAs(s.NewClient("other"))
	refusal, _, _ := s.visitor.request(s.page+"/log", nil, other)
	for _, path := range []string{"/artifacts", "/artifacts.tar", "/artifact?name=large"} {
		if code, _, _ := s.visitor.request(s.page+path, nil); code != http.StatusSeeOther {
			s.t.Errorf("%s for a stranger: %d", path, code)
		}
		if code, _, _ := s.visitor.request(s.page+path, nil, other); code != refusal || code < 400 {
			s.t.Errorf("%s for another client: %d, but %d for the log", path, code, refusal)
		}
	}
}

// testLostPieces checks that a download breaks off, or does not begin, if pieces of the artifacts
// are lost.
func (s *artifactSite) testLostPieces() {
	files := filepath.Join(s.Nodes[0].DataDir(), scheduler.FilesDir)
	s.runShell(`rm "$1"/*/*.1`, files)
	for _, path := range []string{"/artifacts.tar", "/artifact?name=large"} {
		if _, got, err := s.download(s.page + path); err == nil {
			s.t.Errorf("%s seems complete after %d bytes", path, len(got))
		}
	}
	s.runShell(`rm "$1"/*/*.0`, files)
	if code, _, text := s.visitor.request(s.page+"/artifacts.tar", nil, signedAs(s.ci)); code < 400 || !strings.Contains(text, "piece 0") {
		s.t.Errorf("without the first piece: %d %.3000s", code, text)
	}
}

func (s *artifactSite) testExpiry() {
	s.Wait("the page to say that the artifacts have expired", func() bool {
		_, err := s.admin.Admin().UpdatePool(s.Context(), &pb.UpdatePoolRequest{Name: "files", Config: &pb.PoolConfig{KeepFilesForMs: 1000}})
		s.must(err) // each command also advances the cluster's time
		return strings.Contains(s.checkPage("", http.StatusOK), "expired: ")
	})
	s.checkPage("/artifacts", http.StatusGone)
	s.checkPage("/artifacts.tar", http.StatusGone)
}
