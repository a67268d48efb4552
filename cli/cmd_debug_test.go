package cli

import (
	"strings"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/mtls"
	"github.com/weirbuild/weir/proto/seal"
)

func TestRedact(t *testing.T) {
	token := capability.NewToken()
	key, err := seal.NewKey()
	testenv.Must(t, err)
	c, err := capability.New(token, []string{"n1:7000"}, []mtls.Pin{{1}})
	if err == nil {
		c, err = c.With(capability.ParamKey, key.Reveal())
	}
	testenv.Must(t, err)
	text := "a reason: " + c.Reveal() + "\nfetch https://ci:hunter2@git.example.org/x and postgres://:hunter2@db\n" +
		"-----BEGIN PRIVATE KEY-----\nhunter2\n-----END PRIVATE KEY-----\nafter it\n-----BEGIN EC PRIVATE KEY-----\nhunter2"
	got := string(redactSecrets([]byte(text)))
	for _, secret := range []string{token.Reveal()[4:], key.Reveal()[16:], "hunter2"} {
		if strings.Contains(got, secret) {
			t.Errorf("%q is still in\n%s", secret, got)
		}
	}
	for _, kept := range []string{"a reason: weir://", "n1:7000", "fetch https://ci:HIDDEN@git.example.org/x and", "\nafter it\n"} {
		if !strings.Contains(got, kept) {
			t.Errorf("%q is gone:\n%s", kept, got)
		}
	}
}
