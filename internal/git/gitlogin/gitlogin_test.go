package gitlogin

import (
	"crypto/ed25519"
	"encoding/pem"
	"strings"
	"testing"

	"golang.org/x/crypto/ssh"
)

func TestParse(t *testing.T) {
	block, err := ssh.MarshalPrivateKey(ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize)), "")
	if err != nil {
		t.Fatal(err)
	}
	key := string(pem.EncodeToMemory(block))
	locked := "-----BEGIN RSA PRIVATE KEY-----\nProc-Type: 4,ENCRYPTED\nDEK-Info: AES-128-CBC,00\n\nAAAA\n-----END RSA PRIVATE KEY-----\n"
	const web, shell = "https://example.org/a.git", "git@example.org:a.git"
	for _, c := range []struct {
		secret, address string
		want            Login
		problem         string
	}{
		{"sesame\n", web, Login{User: tokenUser, Password: "sesame"}, ""},
		{"\ufeffann@corp:sesame: %40/\r\n", web, Login{User: "ann@corp", Password: "sesame: %40/"}, ""},
		{strings.TrimSpace(strings.ReplaceAll(key, "\n", "\r\n")), shell, Login{Key: key}, ""},
		{"\n", web, Login{}, "empty"},
		{"sesame\nhost=other", web, Login{}, "one line"},
		{"https://ann:sesame@example.org", web, Login{}, "USER:PASSWORD"},
		{key, web, Login{}, "ssh address"},
		{"sesame", shell, Login{}, "not a private ssh key"},
		{locked, shell, Login{}, "passphrase"},
		{"sesame", "git://example.org/a.git", Login{}, "takes no credentials"},
	} {
		got, err := Parse([]byte(c.secret), c.address)
		if got != c.want || (err == nil) != (c.problem == "") ||
			(err != nil && (!strings.Contains(err.Error(), c.problem) || strings.Contains(err.Error(), "sesame"))) {
			t.Errorf("%q for %s: %+v, %v", c.secret, c.address, got, err)
		}
	}
}
