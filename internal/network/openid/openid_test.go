package openid

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestDiscoverAcceptsOnlyTheIssuersOwnDocument(t *testing.T) {
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch name := strings.Split(r.URL.Path, "/")[1]; name {
		case "moved":
			http.Redirect(w, r, "/sound/.well-known/openid-configuration", http.StatusFound)
		case "huge":
			w.Write(make([]byte, MaxDocumentBytes+1))
		default:
			fmt.Fprintf(w, `{"issuer": "https://%s/sound"}`, r.Host)
		}
	}))
	defer server.Close()
	for issuer, want := range map[string]string{
		server.URL + "/sound":                           "<nil>",
		server.URL + "/other":                           "calls itself",
		server.URL + "/moved":                           "status 302",
		server.URL + "/huge":                            "more than",
		strings.Replace(server.URL, "https", "http", 1): "no https URL",
	} {
		if _, err := Discover(t.Context(), server.Client().Transport, issuer); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s gives %v, want %q", issuer, err, want)
		}
	}
}
