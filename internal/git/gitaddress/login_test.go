package gitaddress

import "testing"

func TestRemoveLogin(t *testing.T) {
	for address, want := range map[string]string{
		"https://example.org/a/b.git":            "https://example.org/a/b.git",
		"https://ada:secret@example.org:8443/a":  "https://example.org:8443/a",
		"https://secret@example.org/a":           "https://example.org/a",
		"https://git@example.org/a":              "https://example.org/a",
		"https://ada@corp:se@cret@example.org/a": "https://example.org/a",
		"https://example.org/a?token=secret":     "https://example.org/a",
		"https://example.org/a#secret":           "https://example.org/a",
		"https://ada:12/secret@example.org/a":    "",
		"https://secret?@example.org/a":          "",
		"ssh://git@example.org:2222/a":           "ssh://git@example.org:2222/a",
		"ssh://git:secret@[::1]/a":               "ssh://[::1]/a",
		"git@example.org:a/b.git":                "git@example.org:a/b.git",
		"secret@example.org:a":                   "example.org:a",
		"ada:secret@example.org:a":               "",
		"forge:a/b":                              "forge:a/b",
		"ext::fetch --password secret":           "",
		"hg::https://secret@example.org/a":       "",
		"s3://secret/a":                          "",
		"secret@example.org/a":                   "",
		"../a":                                   "../a",
		"file:///src/a":                          "file:///src/a",
	} {
		if got := RemoveLogin(address); got != want {
			t.Errorf("%s becomes %q, want %q", address, got, want)
		}
	}
}
