package textfile

import (
	"io"
	"strings"
	"testing"
)

func TestText(t *testing.T) {
	for saved, want := range map[string]string{
		"":                         "",
		"hé\r\n":                   "hé\r\n",
		"\xef\xbb\xbfhé":           "hé",
		"\xff\xfeh\x00\xe9\x00":    "hé",
		"\xfe\xff\x00h\x00\xe9":    "hé",
		"\xff\xfeh\x00\xe9":        "h\ufffd",
		"caf\xe9 has no byte mark": "caf\xe9 has no byte mark",
	} {
		if got := String([]byte(saved)); got != want {
			t.Errorf("%q became %q", saved, got)
		}
		if got, err := io.ReadAll(NewReader(strings.NewReader(saved))); err != nil || string(got) != want {
			t.Errorf("%q is read as %q, %v", saved, got, err)
		}
	}
}
