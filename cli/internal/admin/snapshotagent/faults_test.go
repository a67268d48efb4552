package snapshotagent

import (
	"context"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httptrace"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/minio/minio-go/v7"

	"github.com/weirbuild/weir/internal/s3"
	"github.com/weirbuild/weir/internal/s3/s3test"
	"github.com/weirbuild/weir/internal/testenv"
)

// faultyStore runs a function before or after the calls of a store.
type faultyStore struct {
	Store
	beforeList func(context.Context) error
	afterPut   func(context.Context, io.ReadSeeker) error
}

func (s faultyStore) List(ctx context.Context) ([]string, error) {
	if s.beforeList != nil {
		if err := s.beforeList(ctx); err != nil {
			return nil, err
		}
	}
	return s.Store.List(ctx)
}

func (s faultyStore) Put(ctx context.Context, name string, file io.ReadSeeker, size int64) error {
	if err := s.Store.Put(ctx, name, file, size); err != nil || s.afterPut == nil {
		return err
	}
	return s.afterPut(ctx, file)
}

func TestStallShowsEvenIfTheCallCannotBeCancelled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		release := make(chan struct{})
		a := agent(faultyStore{Store: Dir(t.TempDir()), beforeList: func(ctx context.Context) error { <-release; return ctx.Err() }}, &cluster{})
		ctx, stop := context.WithCancel(t.Context())
		var running sync.WaitGroup
		running.Go(func() { _ = a.Run(ctx) })
		time.Sleep(2 * stallTimeout) // the test is about durations, and synctest's clock makes the sleep instant
		if why := a.LastError(); !strings.Contains(why, "list snapshots") || !strings.Contains(why, "no answer for 1m") {
			t.Errorf("during the stall, the trouble is %q", why)
		}
		close(release)
		time.Sleep(2 * a.retryDelay()) // until after the next try
		if files, _ := a.Store.List(ctx); len(files) != 1 || a.LastError() != "" {
			t.Errorf("after the stall there are %v, and the trouble is %q", files, a.LastError())
		}
		stop()
		running.Wait()
	})
}

func TestSlowUploadThatStallsAfterItArrived(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, slot := &cluster{}, time.Now()
		a := agent(faultyStore{Store: Dir(t.TempDir()), afterPut: func(ctx context.Context, file io.ReadSeeker) error {
			for range 10 {
				time.Sleep(stallTimeout / 2) // a slow upload, on synctest's clock
				_, _ = file.Read(nil)
			}
			<-ctx.Done()
			return ctx.Err()
		}}, c)
		if err := a.ensureSnapshot(t.Context(), slot); !errors.Is(err, errStalled) || time.Since(slot) != 6*stallTimeout {
			t.Errorf("after %v: %v", time.Since(slot), err)
		}
		if err := a.ensureSnapshot(t.Context(), slot); err != nil || !a.active || c.saves != 1 || len(c.notes) != 1 {
			t.Errorf("%v; %d saves, and the cluster was told %v", err, c.saves, c.notes)
		}
	})
}

func TestPruneIgnoresNamesFromTheFuture(t *testing.T) {
	a, slot := agent(Dir(t.TempDir()), &cluster{}), time.Date(2026, 3, 1, 0, 0, 0, 0, time.UTC)
	var want []string
	for _, year := range []int{70, 71, 72, 0, 1, 2, 3} {
		testenv.Must(t, a.ensureSnapshot(t.Context(), slot.AddDate(year, 0, 0)))
		if year > 0 {
			want = append(want, seriesOf("01234567").fileName(slot.AddDate(year, 0, 0)))
		}
	}
	slices.Sort(want)
	if got, err := a.Store.List(t.Context()); err != nil || !slices.Equal(got, want) {
		t.Errorf("the store has %v, %v; want %v", got, err, want)
	}
}

// startOddS3 serves a fake bucket on loopback. The hook odd sees each request first and may answer
// it. The hook can call store to save the request's object.
func startOddS3(t *testing.T, odd func(w http.ResponseWriter, r *http.Request, store func() (isNew bool)) (answered bool)) (endpoint string) {
	var objects sync.Map
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		store := func() bool { _, had := objects.LoadOrStore(path.Base(r.URL.Path), body); return !had }
		switch {
		case odd(w, r, store):
		case r.Method == http.MethodPut:
			w.Header().Set("ETag", `"any"`)
			if !store() && r.Header.Get("If-None-Match") != "" {
				w.WriteHeader(http.StatusPreconditionFailed)
			}
		case r.Method == http.MethodDelete:
			objects.Delete(path.Base(r.URL.Path))
			w.WriteHeader(http.StatusNoContent)
		default:
			fmt.Fprint(w, "<ListBucketResult>")
			for name := range objects.Range {
				fmt.Fprintf(w, "<Contents><Key>%s</Key></Contents>", name)
			}
			fmt.Fprint(w, "</ListBucketResult>")
		}
	}))
	t.Cleanup(server.Close)
	ca := filepath.Join(t.TempDir(), "ca.pem")
	testenv.Must(t, os.WriteFile(ca, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}), 0o600))
	s3test.UseKeys(t, "id", "secret")
	t.Setenv("SSL_CERT_FILE", ca)
	t.Setenv("AWS_REGION", "r1")
	return server.URL
}

func openBucket(t *testing.T, o s3.Options) *S3 {
	t.Helper()
	store, err := OpenS3("s3://backups", o)
	testenv.Must(t, err)
	return store
}

func TestS3WithoutConditionalWrites(t *testing.T) {
	for _, status := range []int{http.StatusNotImplemented, http.StatusBadRequest} {
		testStore(t, openBucket(t, s3.Options{Endpoint: startOddS3(t, func(w http.ResponseWriter, r *http.Request, _ func() bool) bool {
			if r.Header.Get("If-None-Match") == "" {
				return false
			}
			w.WriteHeader(status)
			return true
		})}))
	}
}

func TestS3LosesAnAnswer(t *testing.T) {
	c := &cluster{}
	a := agent(openBucket(t, s3.Options{Endpoint: startOddS3(t, func(w http.ResponseWriter, r *http.Request, store func() bool) bool {
		if r.Method != http.MethodPut || !store() {
			return false
		}
		w.WriteHeader(http.StatusServiceUnavailable)
		return true
	})}), c)
	if err := a.ensureSnapshot(t.Context(), time.Now()); err != nil || !a.active || len(c.notes) != 1 {
		t.Errorf("%v; the cluster was told %v", err, c.notes)
	}
}

// The agent learns of an upload's progress from the reads of its file, so these must go on while it is sent.
func TestS3ReadsTheFileWhileItSends(t *testing.T) {
	bucket := openBucket(t, s3.Options{Endpoint: startOddS3(t, func(http.ResponseWriter, *http.Request, func() bool) bool { return false })})
	var isSending, hasProgressed atomic.Bool
	ctx := httptrace.WithClientTrace(t.Context(), &httptrace.ClientTrace{WroteHeaders: func() { isSending.Store(true) }})
	file := watchedFile{strings.NewReader("snapshot"), func() { hasProgressed.Store(isSending.Load()) }}
	if err := bucket.Put(ctx, "a.snap", file, int64(len("snapshot"))); err != nil || !hasProgressed.Load() {
		t.Errorf("progress was seen during the request: %t; %v", hasProgressed.Load(), err)
	}
}

func TestS3StallsInAListing(t *testing.T) {
	a := agent(openBucket(t, s3.Options{Endpoint: startOddS3(t, func(w http.ResponseWriter, r *http.Request, _ func() bool) bool {
		fmt.Fprint(w, "<ListBucketResult>")
		w.(http.Flusher).Flush()
		<-r.Context().Done()
		return true
	})}), &cluster{})
	a.Interval = 400 * time.Millisecond
	if err := a.ensureSnapshot(t.Context(), time.Now()); !errors.Is(err, errStalled) || a.LastError() == "" {
		t.Errorf("%v; the trouble is %q", err, a.LastError())
	}
}

func TestS3BucketInAnotherRegion(t *testing.T) {
	testStore(t, openBucket(t, s3.Options{Endpoint: startOddS3(t, func(w http.ResponseWriter, r *http.Request, _ func() bool) bool {
		if r.Method != http.MethodGet || strings.Contains(r.Header.Get("Authorization"), "/r2/") {
			return false
		}
		w.Header().Set("X-Amz-Bucket-Region", "r2")
		w.WriteHeader(http.StatusMovedPermanently)
		return true
	})}))
}

func TestS3ErrorWithoutARegionNamesTheVariable(t *testing.T) {
	for _, c := range []struct {
		status        int
		code, message string
		isAboutRegion bool
	}{
		{http.StatusBadRequest, "IllegalLocationConstraintException", "The location constraint is incompatible.", true},
		{http.StatusBadRequest, "AuthorizationHeaderMalformed", "The region is wrong.", true},
		{http.StatusMovedPermanently, "PermanentRedirect", "", true},
		{http.StatusBadRequest, "AuthorizationHeaderMalformed", "The date is wrong.", false},
		{http.StatusForbidden, "AccessDenied", "", false},
	} {
		_, err := openBucket(t, s3.Options{Endpoint: startOddS3(t, func(w http.ResponseWriter, _ *http.Request, _ func() bool) bool {
			w.WriteHeader(c.status)
			fmt.Fprintf(w, "<Error><Code>%s</Code><Message>%s</Message></Error>", c.code, c.message)
			return true
		})}).List(t.Context())
		if minio.ToErrorResponse(err).Code != c.code || strings.Contains(err.Error(), "AWS_REGION") != c.isAboutRegion {
			t.Errorf("%+v gives %v", c, err)
		}
	}
}

func TestS3UsesARoleOnlyWhenAsked(t *testing.T) {
	var asked atomic.Bool
	metadata := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		asked.Store(true)
		if path.Base(r.URL.Path) != "backup" {
			fmt.Fprint(w, "backup") // a token, or the role's name
			return
		}
		fmt.Fprint(w, `{"Code":"Success","AccessKeyId":"of-role","SecretAccessKey":"s","Token":"t","Expiration":"2999-01-01T00:00:00Z"}`)
	}))
	defer metadata.Close()
	endpoint := startOddS3(t, func(_ http.ResponseWriter, r *http.Request, _ func() bool) bool {
		if signed := r.Header.Get("Authorization"); !strings.Contains(signed, "=of-role/") {
			t.Errorf("a request is signed with %q", signed)
		}
		return false
	})
	for name, value := range map[string]string{
		"AWS_EC2_METADATA_SERVICE_ENDPOINT":  metadata.URL + "/",
		"AWS_CONTAINER_CREDENTIALS_FULL_URI": metadata.URL + "/backup",
	} {
		s3test.UseKeys(t, "", "")
		t.Setenv("AWS_REGION", "r1")
		// use the fake, never this machine's metadata service
		t.Setenv("AWS_EC2_METADATA_SERVICE_ENDPOINT", metadata.URL)
		t.Setenv(name, value)
		asked.Store(false)
		if _, err := OpenS3("s3://backups", s3.Options{Endpoint: endpoint}); err == nil || asked.Load() {
			t.Errorf("%s without --s3-role: %v; asked for the role: %v", name, err, asked.Load())
		}
		_, err := openBucket(t, s3.Options{Endpoint: endpoint, Role: true}).List(t.Context())
		testenv.Must(t, err)
	}
}

// Each AWS setting in the test overrides the earlier ones. The test makes no connections.
func TestS3FindsAWSSettings(t *testing.T) {
	s3test.UseKeys(t, "id", "secret")
	file := filepath.Join(t.TempDir(), "config")
	testenv.Must(t, os.WriteFile(file, []byte(`[default]
region = r1
# region = r0
endpoint_url = https://127.0.0.1:1
[profile other]
s3 =
  addressing_style = virtual
region=r2
services = own
endpoint_url = https://127.0.0.1:9
[services own]
s3 =
  endpoint_url = https://127.0.0.1:2
sts =
  endpoint_url = https://127.0.0.1:9
`), 0o600))
	for i, c := range []struct{ name, value, port, region string }{
		{"AWS_CONFIG_FILE", file, "1", "r1"},
		{"AWS_PROFILE", "other", "2", "r2"},
		{"AWS_DEFAULT_REGION", "r3", "2", "r3"},
		{"AWS_REGION", "r4", "2", "r4"},
		{"AWS_ENDPOINT_URL", "https://127.0.0.1:3", "3", "r4"},
		{"AWS_ENDPOINT_URL_S3", "https://127.0.0.1:4", "4", "r4"},
	} {
		t.Setenv(c.name, c.value)
		s := openBucket(t, s3.Options{})
		if s.Host != "127.0.0.1:"+c.port || s.Options.Region != c.region || (s.Options.BucketLookup == minio.BucketLookupDNS) != (i > 0) {
			t.Errorf("with %s: %s in %s, addressing %v", c.name, s.Host, s.Options.Region, s.Options.BucketLookup)
		}
	}
}
