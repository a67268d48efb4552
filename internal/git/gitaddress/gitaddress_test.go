package gitaddress

import (
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
)

var accepted = map[string]Address{
	"https://example.org/a-b/-c":     {"https", "", "example.org", "", "/a-b/-c", false},
	"http://[::1]:8080/r":            {"http", "", "::1", "8080", "/r", false},
	"https://example.org":            {"https", "", "example.org", "", "", true},
	"git://example.org/r":            {"git", "", "example.org", "", "/r", false},
	"ssh://git@example.org:22/r.git": {"ssh", "git", "example.org", "22", "/r.git", false},
	"git+ssh://git@example.org/r":    {"ssh", "git", "example.org", "", "/r", true},
	"git@example.org:team/r.git":     {"ssh", "git", "example.org", "", "team/r.git", true},
	"my_alias:r":                     {"ssh", "", "my_alias", "", "r", true},
	"git@example.org:/srv/my r.git":  {"ssh", "git", "example.org", "", "/srv/my r.git", true},
	"git@example.org:~ann/a:b":       {"ssh", "git", "example.org", "", "~ann/a:b", true},
	"ann@corp.org@example.org:r":     {"ssh", "ann@corp.org", "example.org", "", "r", true},
	"git@[2001:db8::1]:r":            {"ssh", "git", "2001:db8::1", "", "r", true},
	"[git@example.org:2222]:r":       {"ssh", "git", "example.org", "2222", "r", true},
	"git@[example.org:2222]:r":       {"ssh", "git", "example.org", "2222", "r", true},
}

func TestParseAccepts(t *testing.T) {
	for text, want := range accepted {
		if got, err := Parse(text); err != nil || got != want {
			t.Errorf("%s: %+v, %v; want %+v", text, got, err, want)
		}
	}
}

// Git prints how it reads an address, without connecting.
func TestParseAgreesWithGit(t *testing.T) {
	testenv.Need(t, "git", "git")
	dir := t.TempDir()
	testenv.Must(t, exec.Command("git", "init", "--quiet", dir).Run())
	for text, a := range accepted {
		if a.Transport != "ssh" {
			continue
		}
		out, _ := exec.Command("git", "-C", dir, "fetch-pack", "--diag-url", text).CombinedOutput()
		port := a.Port
		if port == "" {
			port = "NONE"
		}
		want := "protocol=ssh\nDiag: userandhost=" + strings.TrimPrefix(a.User+"@"+a.Host, "@") + "\nDiag: port=" + port + "\nDiag: path=" + a.Path + "\n"
		if !strings.HasSuffix(string(out), want) {
			t.Errorf("%s: git says\n%swant\n%s", text, out, want)
		}
	}
}

func TestParseRefuses(t *testing.T) {
	for want, texts := range map[string][]string{
		"bytes": {"", "https://h/" + strings.Repeat("x", MaxLength)},
		"SCHEME://HOST": {"/srv/r", "../r", "./a:b", "r", "file:///srv/r", "file:/srv/r", "C:/r", "ext::sh -c x", "fd::17", "https:example.org/x",
			"https:/example.org/x", "HTTPS//x", "https:///r", "--upload-pack=x", "-oProxyCommand=x:r",
			"a b:r", "$(x)@h:r", "https://u:hunter2%zz@h/r", "ext::https://h/r"},
		"scheme":              {"ftp://u:hunter2@h/x", "HTTPS://h/x", "file://host/r", "ext://host/x"},
		"begins with '-'":     {"ssh://-oProxyCommand=x/r", "ssh://-x@h/r", "ssh://h/-x", "-x:r", "git@-x:r", "-x@h:r", "host:-x", "[-x]:r"},
		"names no repository": {"ssh://h", "git://h", "git@host:"},
		"query":               {"https://h/x?token=hunter2", "https://h/x?"},
		"fragment":            {"https://h/x#main"},
		"space":               {"https://h/a b"},
		"control character":   {"https://h/x\n", "h:a\x00", `https://h/"x`, `C:\r`},
		"carries credentials": {"https://u:hunter2@h/x", "https://hunter2@h/x", "https://:hunter2@h/x", "ssh://git:hunter2@h/x", "ssh://git%3Ahunter2@h/x",
			"git:hunter2@host:r", "ann:hunter2@host/r", "ann:a/hunter2@host:r"},
	} {
		for _, text := range texts {
			if _, err := Parse(text); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hunter2") {
				t.Errorf("%q: %v; want %q", text, err, want)
			}
		}
	}
}

func TestParseCommits(t *testing.T) {
	hash := strings.Repeat("a1", 20)
	for _, want := range [][]string{{hash, hash}, {strings.Repeat("b", 64)}} {
		given := slices.Clone(want)
		given[0] = strings.ToUpper(given[0])
		if got, err := ParseCommits(given); err != nil || !slices.Equal(got, want) {
			t.Errorf("%q: %q, %v", given, got, err)
		}
	}
	for _, commits := range [][]string{
		nil, {""}, {"main"}, {"--upload-pack=x"}, {hash[:39]}, {hash + "0"}, {hash + "\n"}, {hash, "-x"},
		{hash, strings.Repeat("b", 64)}, {strings.Repeat("g", 40)}, slices.Repeat([]string{hash}, MaxCommits+1),
	} {
		if _, err := ParseCommits(commits); err == nil {
			t.Errorf("%q was accepted", commits)
		}
	}
}

func FuzzParse(f *testing.F) {
	f.Add("https://u:p@example.com/x")
	f.Add("ext::sh")
	f.Add("git@host:path")
	f.Fuzz(func(t *testing.T, text string) {
		a, err := Parse(text)
		if err == nil && (!isTransport(a.Transport) || a.Host == "" || strings.ContainsAny(text[:1], "-/") || strings.ContainsAny(text, "\t\n\"\\\x00")) {
			t.Errorf("%q was accepted as %+v", text, a)
		}
	})
}

func TestWithoutWebUser(t *testing.T) {
	for text, want := range map[string]string{
		"https://ann@h/team/r": "https://h/team/r", "https://h/a@b": "https://h/a@b", "https://ann:secret@h/r": "https://ann:secret@h/r",
		"ssh://git@h/r": "ssh://git@h/r", "git@h:r": "git@h:r",
	} {
		if got := WithoutWebUser(text); got != want {
			t.Errorf("%s becomes %s, want %s", text, got, want)
		}
	}
}
