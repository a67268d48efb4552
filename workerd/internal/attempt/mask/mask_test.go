package mask_test

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/weirbuild/weir/workerd/internal/attempt/mask"
)

func TestMask(t *testing.T) {
	for name, c := range map[string]struct {
		secrets []string
		text    string
		want    string
	}{
		"none":                    {nil, "abc", "abc"},
		"an empty value":          {[]string{""}, "abc", "abc"},
		"one":                     {[]string{"hunter2"}, "the password is hunter2, so", "the password is ***, so"},
		"again and again":         {[]string{"ab"}, "xab-ab", "x***-***"},
		"touching":                {[]string{"ab"}, "xababy", "x******y"},
		"a prefix of another":     {[]string{"abc", "abcdef"}, "abc abcdef abcde.", "*** *** ***de."},
		"overlapping":             {[]string{"abcd", "cdef"}, "-abcdef-", "-***-"},
		"one inside another":      {[]string{"bc", "abcd"}, "abcd xbcx", "*** x***x"},
		"its final newline":       {[]string{"token\n"}, "token!\n", "***!\n"},
		"at the end":              {[]string{"secret"}, "a secret", "a ***"},
		"cut off by the end":      {[]string{"secret"}, "a secre", "a ***"},
		"only some letters of it": {[]string{"secret"}, "a sec", "a sec"},
		"each line":               {[]string{"first line\nsecond line\n"}, "2: second line\r\n1: first line\r\n.", "2: ***\r\n1: ***\r\n."},
		"whole, of several lines": {[]string{"{\nfirst\n}\n"}, "x{\nfirst\n}y {}", "x***y {}"},
		"on a terminal":           {[]string{"ab\ncd\n"}, "ab\r\ncd\r\n", "***\r\n"},
		"indented lines":          {[]string{"  key: value\n"}, "key: value", "***"},
		"repeated beginnings":     {[]string{"aab"}, "aaab aaaa", "a*** aaaa"},
		"in go test -json":        {[]string{"a&b\"c\nd<e>f"}, `{"Output":"x a\u0026b\"c\n"} d\u003ce\u003ef`, `{"Output":"x ***\n"} ***`},
		"in bash -x":              {[]string{"it's mine"}, `+ curl 'it'\''s mine'`, "+ curl '***'"},
		"coloured by grep":        {[]string{"hunter2-Zq"}, "\x1b[1m:hunter\x1b[01;31m\x1b[K2\x1b[m\x1b[K-Zq\x1b[0m.", "\x1b[1m:***\x1b[0m."},
		"coloured as a whole":     {[]string{"hunter2"}, "\x1b[31mhunter2\x1b[m", "\x1b[31m***\x1b[m"},
		"coloured by tput":        {[]string{"hunter2"}, "hun\x1b(B\x1b[mte\x1b[m\x0fr2", "***"},
		"coloured, and cut off":   {[]string{"hunter2"}, "hu\x1b[1mnte\x1b[m", "***\x1b[m"},
		"coloured, and no value":  {[]string{"hunter2"}, "hun\x1b[1mted\x1b", "hun\x1b[1mted\x1b"},
		"partly a link":           {[]string{"hunter2"}, "hun\x1b]8;;http://a\x1b\\ter\x1b]8;;\a2", "***"},
		"in the URL of a link":    {[]string{"hunter2"}, "\x1b]8;;http://hunter2@a\ax", "\x1b]8;;http://***@a\ax"},
		"after a lone escape":     {[]string{"hunter2"}, "\x1bhunter2", "\x1b***"},
		"with an escape in it":    {[]string{"a\x1b[1mb"}, "a\x1b[1mb ab", "*** ab"},
		"coloured in go's JSON":   {[]string{`a"bcde`}, `\u001b[1ma\"\u001b[mb\u001b]8;;x\u001b\\c\u000fde\u001b[m`, `\u001b[1m***\u001b[m`},
		"not text":                {[]string{"\x00\xff"}, "\x00\x00\xff\xff", "\x00***\xff"},
	} {
		t.Run(name, func(t *testing.T) {
			var values [][]byte
			for _, s := range c.secrets {
				values = append(values, []byte(s))
			}
			if got := mask.String(c.text, values...); got != c.want {
				t.Errorf("whole: %q, want %q", got, c.want)
			}
			for cut := range len(c.text) + 1 {
				if got := write(t, values, c.text[:cut], c.text[cut:]); got != c.want {
					t.Errorf("cut after %d: %q, want %q", cut, got, c.want)
				}
			}
			if got := write(t, values, strings.Split(c.text, "")...); got != c.want {
				t.Errorf("byte by byte: %q, want %q", got, c.want)
			}
		})
	}
}

func write(t *testing.T, values [][]byte, pieces ...string) string {
	t.Helper()
	var out bytes.Buffer
	w := mask.New(&out, values...)
	for _, p := range pieces {
		if n, err := w.Write([]byte(p)); n != len(p) || err != nil {
			t.Fatalf("write %q: %d, %v", p, n, err)
		}
	}
	if err := w.Flush(); err != nil {
		t.Fatal(err)
	}
	return out.String()
}

// Text that cannot begin a value is passed on at once, since logs are followed live.
func TestWriterHoldsBackOnlyValuePrefixes(t *testing.T) {
	var out bytes.Buffer
	w := mask.New(&out, []byte("secret"))
	for _, c := range []struct{ write, want string }{
		{"a line\n", "a line\n"}, {"sec", ""}, {"ond\n", "second\n"}, {"se", ""}, {"se", "se"}, {"cret\n", "***\n"},
		{"$ \x1b[", "$ \x1b["}, {"1m", "1m"}, {`\u0`, `\u0`}, {"s\x1b[m", ""}, {"o", "s\x1b[mo"},
	} {
		out.Reset()
		if _, err := w.Write([]byte(c.write)); err != nil {
			t.Fatal(err)
		}
		if out.String() != c.want {
			t.Errorf("after %q: %q, want %q", c.write, out.String(), c.want)
		}
	}
}

// However random texts over a small alphabet are split, every value is masked and all other text is
// unchanged.
func TestRandomTexts(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	random := func(limit int) string {
		b := make([]byte, 1+r.IntN(limit))
		for i := range b {
			b[i] = "abc"[r.IntN(3)]
		}
		return string(b)
	}
	for range 5000 {
		values := [][]byte{[]byte(random(4)), []byte(random(4)), []byte(random(6))}
		text := random(40)
		var pieces []string
		for rest := text; rest != ""; {
			n := 1 + r.IntN(len(rest))
			pieces, rest = append(pieces, rest[:n]), rest[n:]
		}
		if got, want := write(t, values, pieces...), naiveMask(text, values); got != want {
			t.Fatalf("values %q, pieces %q: %q, want %q", values, pieces, got, want)
		}
	}
}

// naiveMask is a simple reference implementation. It masks every byte that a value covers,
// including a value that is cut off by the end of the text. Values that touch without overlapping
// get two marks. before, if given, has the escape sequences that precede each byte of the text.
func naiveMask(text string, values [][]byte, before ...string) string {
	out := ""
	covered := 0
	for i := range len(text) {
		if before != nil && covered == 0 {
			out += before[i]
		}
		longest := 0
		for _, v := range values {
			if strings.HasPrefix(text[i:], string(v)) {
				longest = max(longest, len(v))
			}
			if rest := text[i:]; len(rest) >= mask.MinLine && strings.HasPrefix(string(v), rest) {
				longest = max(longest, len(rest))
			}
		}
		if longest > covered {
			if covered == 0 {
				out += mask.Mark
			}
			covered = longest
		}
		if covered == 0 {
			out += text[i : i+1]
		} else {
			covered--
		}
	}
	return out
}

func BenchmarkMask(b *testing.B) {
	line := []byte(strings.Repeat("the quick brown fox jumps over the lazy dog ", 20) + "\n")
	w := mask.New(discard{}, []byte("hunter2"), []byte("correct horse battery staple"))
	b.SetBytes(int64(len(line)))
	for b.Loop() {
		_, _ = w.Write(line)
	}
}

// The speed does not depend on the length of a secret, even if all its lines begin like the log's words.
func BenchmarkMaskJSONLog(b *testing.B) {
	const line = `{"Time":"2027-01-03T09:00:00Z","Action":"output","Package":"example.org/app","Test":"TestX","Output":"ok\n"}` + "\n"
	log := []byte(strings.Repeat(line, 300))
	for _, lines := range []int{12, 1200} {
		b.Run(fmt.Sprint("secret of ", lines, " lines"), func(b *testing.B) {
			r, secret := rand.New(rand.NewPCG(1, 2)), []byte("{\n")
			for range lines {
				secret = fmt.Appendf(secret, "  \"%c%c%06x\": \"%024x\",\n", 'A'+r.IntN(26), 'a'+r.IntN(26), r.IntN(1<<24), r.Uint64())
			}
			w := mask.New(discard{}, append(secret, '}'))
			b.SetBytes(int64(len(log)))
			for b.Loop() {
				_, _ = w.Write(log)
			}
		})
	}
}

type discard struct{}

func (discard) Write(p []byte) (int, error) { return len(p), nil }

func TestMaskWithoutByteOrderMark(t *testing.T) {
	for _, saved := range []string{"\xef\xbb\xbftok_1\r\n", "\xff\xfet\x00o\x00k\x00_\x001\x00\r\x00\n\x00", "\xfe\xff\x00t\x00o\x00k\x00_\x001"} {
		if have := mask.String("it is tok_1.", []byte(saved)); have != "it is ***." {
			t.Errorf("with the secret %q, the log says %q", saved, have)
		}
	}
}

// Escape sequences change nothing about what is masked, and only those within a mark are lost.
func TestRandomColouredTexts(t *testing.T) {
	r := rand.New(rand.NewPCG(3, 4))
	codes := []string{"\x1b[m", "\x1b[01;31m\x1b[K", "\x1b(B", "\x0f", "\x1b]8;;u\x1b\\", "\x1b7", `\u001b[1m`, `\u001b]8;;\u001b\\`}
	random := func(limit int) (text string) {
		for range 1 + r.IntN(limit) {
			text += string("xyz"[r.IntN(3)])
		}
		return text
	}
	for range 5000 {
		values, plain := [][]byte{[]byte(random(4)), []byte(random(8))}, random(30)
		var text string
		before := make([]string, len(plain)) // the sequences before each byte
		for i := range plain {
			for r.IntN(3) == 0 {
				before[i] += codes[r.IntN(len(codes))]
			}
			text += before[i] + plain[i:i+1]
		}
		var pieces []string
		for rest := text; rest != ""; {
			n := 1 + r.IntN(min(len(rest), 9))
			pieces, rest = append(pieces, rest[:n]), rest[n:]
		}
		if got, want := write(t, values, pieces...), naiveMask(plain, values, before...); got != want {
			t.Fatalf("values %q, pieces %q: %q, want %q", values, pieces, got, want)
		}
	}
}

// A spinner that follows the beginning of a value is not held back for ever.
func TestEndlessEscapesAreNotHeldBack(t *testing.T) {
	var out bytes.Buffer
	w, codes := mask.New(&out, []byte("secret")), strings.Repeat("\x1b[K", 1000)
	_, _ = w.Write([]byte("sec"))
	for range 30 {
		_, _ = w.Write([]byte(codes))
	}
	_, _ = w.Write([]byte("se\x1b[mcret"))
	if out.String() != "sec"+strings.Repeat(codes, 30)+"***" {
		t.Errorf("%d bytes were passed on", out.Len())
	}
}

// Neither the text nor the time at which it appears tells a right beginning from a wrong one.
func TestForeignValuesConfirmNoGuess(t *testing.T) {
	var out bytes.Buffer
	w := mask.New(&out, []byte("token-own"))
	_, _ = w.Write([]byte("tok"))
	w.SetForeign([]byte("token"), []byte("hunter2\nsecond line"))
	for _, c := range []struct{ write, want string }{
		{"en token-own\n", "*** ***\n"}, {"hunt", ""}, {"\n", "hunt\n"}, {"wrong", ""}, {"\r", "wrong\r"},
		{"second\x1b[m li", ""}, {"ne\nhunter", "***\n"}, {"", "hunter"}, {"token-o", ""}, {"", "***"},
	} {
		out.Reset()
		_, _ = w.Write([]byte(c.write))
		if c.write == "" {
			_ = w.Flush()
		}
		if out.String() != c.want {
			t.Errorf("after %q: %q, want %q", c.write, out.String(), c.want)
		}
	}
}
