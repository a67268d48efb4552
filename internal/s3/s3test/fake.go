package s3test

import (
	"bytes"
	"crypto/md5"
	"encoding/xml"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
)

// Faults are ways in which a Fake misbehaves.
type Faults struct {
	WriteStatus  int  // HTTP status returned for every write; 0: writes work
	NoConditions bool // it answers If-None-Match with 501
	NoListing    bool // listings lag so far behind that they are empty
	NoCopies     bool // it refuses to copy objects
	NoAccess     bool // it refuses every request, as for wrong keys
	HidesMissing bool // it answers 403 for a missing object
	NoETags      bool // its replies to writes have no ETag
	HasFilter    bool // a filter answers each write with a web page and status 200, and passes nothing on
	// Region makes it redirect requests for other regions, and refuse to tell the bucket's location.
	Region string
}

// Fake is an in-memory S3 server with a single bucket. It accepts any bucket name and checks no
// signatures. Its zero value is ready for use.
type Fake struct {
	mu      sync.Mutex
	faults  Faults
	objects map[string][]byte
}

// Start serves the bucket with TLS on loopback, sets credentials for it, and names its certificate in SSL_CERT_FILE.
func (f *Fake) Start(t *testing.T) (endpoint string) {
	cert, _ := writeCertificate(t)
	UseKeys(t, "any", "any")
	t.Setenv("SSL_CERT_FILE", cert)
	server := httptest.NewTLSServer(f)
	t.Cleanup(server.Close)
	return server.URL
}

// SetFaults replaces the faults.
func (f *Fake) SetFaults(faults Faults) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.faults = faults
}

// SetObject stores an object, or removes it if data is nil.
func (f *Fake) SetObject(key string, data []byte) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.setLocked(key, data)
}

func (f *Fake) setLocked(key string, data []byte) {
	if f.objects == nil {
		f.objects = map[string][]byte{}
	}
	f.objects[key] = data
	if data == nil {
		delete(f.objects, key)
	}
}

// Keys returns the names of all objects, sorted.
func (f *Fake) Keys() []string {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Sorted(maps.Keys(f.objects))
}

// ServeHTTP implements http.Handler.
func (f *Fake) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	key := objectKey(r.URL.Path)
	query := r.URL.Query()
	data, exists := f.objects[key]
	readsMissingObject := r.Method == http.MethodGet && key != "" && !exists
	switch {
	case f.faults.NoAccess, f.faults.HidesMissing && readsMissingObject:
		writeError(w, http.StatusForbidden, "AccessDenied")
	case f.faults.Region != "" && query.Has("location"):
		writeError(w, http.StatusForbidden, "AccessDenied")
	case f.faults.Region != "" && !strings.Contains(r.Header.Get("Authorization")+query.Get("X-Amz-Credential"), "/"+f.faults.Region+"/"):
		w.Header().Set("X-Amz-Bucket-Region", f.faults.Region)
		writeError(w, http.StatusMovedPermanently, "PermanentRedirect")
	case query.Has("location"):
		fmt.Fprint(w, "<LocationConstraint/>")
	case query.Has("list-type"):
		f.listLocked(w, query.Get("prefix"), query.Get("delimiter"))
	case r.Method == http.MethodPut:
		f.putLocked(w, r.Header, key, body)
	case r.Method == http.MethodDelete:
		f.setLocked(key, nil)
		w.WriteHeader(http.StatusNoContent)
	case exists:
		http.ServeContent(w, r, "", time.Now(), bytes.NewReader(data))
	default:
		writeError(w, http.StatusNotFound, "NoSuchKey")
	}
}

func objectKey(path string) string {
	_, key, _ := strings.Cut(strings.TrimPrefix(path, "/"), "/")
	return key
}

func (f *Fake) putLocked(w http.ResponseWriter, header http.Header, key string, body []byte) {
	source, _ := url.PathUnescape(header.Get("X-Amz-Copy-Source")) // a malformed name is treated as not found
	if source != "" {
		body = f.objects[objectKey(source)]
	}
	switch isConditional := header.Get("If-None-Match") != ""; {
	case f.faults.WriteStatus != 0:
		writeError(w, f.faults.WriteStatus, "Refused")
	case f.faults.HasFilter:
		fmt.Fprint(w, "<html><body>Request rejected</body></html>")
	case source != "" && f.faults.NoCopies:
		writeError(w, http.StatusForbidden, "AccessDenied")
	case body == nil:
		writeError(w, http.StatusNotFound, "NoSuchKey")
	case isConditional && f.faults.NoConditions:
		writeError(w, http.StatusNotImplemented, "NotImplemented")
	case isConditional && f.objects[key] != nil:
		writeError(w, http.StatusPreconditionFailed, "PreconditionFailed")
	default:
		f.setLocked(key, body)
		etag := ""
		if !f.faults.NoETags {
			etag = fmt.Sprintf(`"%x"`, md5.Sum(body))
			w.Header().Set("ETag", etag)
		}
		if source != "" {
			fmt.Fprintf(w, "<CopyObjectResult><ETag>%s</ETag></CopyObjectResult>", etag)
		}
	}
}

func (f *Fake) listLocked(w http.ResponseWriter, prefix, delimiter string) {
	type object struct {
		Key  string
		Size int
	}
	type directory struct{ Prefix string }
	var list struct {
		XMLName        xml.Name `xml:"ListBucketResult"`
		Contents       []object
		CommonPrefixes []directory
	}
	for _, key := range slices.Sorted(maps.Keys(f.objects)) {
		rest, matches := strings.CutPrefix(key, prefix)
		switch dir, _, isDeeper := strings.Cut(rest, "/"); {
		case !matches || f.faults.NoListing:
		case isDeeper && delimiter != "":
			list.CommonPrefixes = slices.Compact(append(list.CommonPrefixes, directory{prefix + dir + "/"}))
		default:
			list.Contents = append(list.Contents, object{key, len(f.objects[key])})
		}
	}
	_ = xml.NewEncoder(w).Encode(list) // fails only if the client has gone
}

func writeError(w http.ResponseWriter, status int, code string) {
	w.WriteHeader(status)
	fmt.Fprintf(w, "<Error><Code>%s</Code><Message>%s</Message></Error>", code, http.StatusText(status))
}
