package client

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/weirbuild/weir/proto/pb"
)

func TestBucketAnswers(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		code, _ := strconv.Atoi(r.Header.Get("Answer"))
		w.Header().Set("Location", "/elsewhere")
		w.WriteHeader(code)
		_, _ = io.WriteString(w, "piece")
	}))
	defer server.Close()
	b := newBucket(nil)
	defer b.close()
	signed := func(code int) *pb.SignedRequest {
		return &pb.SignedRequest{Url: server.URL + "/piece?signature=private", Headers: []*pb.HttpHeader{{Name: "Answer", Value: strconv.Itoa(code)}}}
	}
	put := func(code int) error { return b.put(t.Context(), signed(code), strings.NewReader("piece"), 5) }
	for code, isStored := range map[int]bool{200: true, 412: true, 307: false, 403: false, 501: false, 503: false} {
		if err := put(code); (err == nil) != isStored || errors.Is(err, errPieceFailed) != (code == 503) {
			t.Errorf("PUT with status %d: %v", code, err)
		}
	}
	data := make([]byte, 5)
	if err := b.get(t.Context(), signed(200), data, func() {}); err != nil || string(data) != "piece" {
		t.Errorf("GET: %q, %v", data, err)
	}
	if err := b.get(t.Context(), signed(200), data[:4], func() {}); err == nil {
		t.Error("GET accepts a piece of another size")
	}
	server.Close()
	if err := put(200); err == nil || strings.Contains(err.Error(), "private") {
		t.Errorf("without a server: %v", err)
	}
}

func TestStalledTransferEnds(t *testing.T) {
	err := watchForStall(t.Context(), time.Millisecond, nil, func(ctx context.Context, advance func()) error {
		advance()
		<-ctx.Done()
		return ctx.Err()
	})
	if !errors.Is(err, errStalled) {
		t.Errorf("got %v", err)
	}
}
