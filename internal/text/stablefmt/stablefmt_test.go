package stablefmt

import (
	"crypto/sha256"
	"encoding/hex"
	"testing"
	"unicode"
)

func TestEveryCharacterIsQuotedAsInStoredData(t *testing.T) {
	const want = "43460c814caca9055af7a71b085e6205c04368606859e4e2f15c24e6cee19a0c" // from package fmt of Go 1.26
	sum := sha256.New()
	for r := range unicode.MaxRune + 1 {
		sum.Write(Appendf(nil, "%q", string(r)))
	}
	if got := hex.EncodeToString(sum.Sum(nil)); got != want {
		t.Errorf("the quoted characters have the hash %s, want %s", got, want)
	}
}

func TestOnlyQuotedArgumentsAreEscaped(t *testing.T) {
	const newer = "\U0001fae9\ua7cb" // from Unicode 16
	got := Sprintf("%q %q %s %#x %.1x", "é"+newer, [][]string{{newer, "\xff"}}, newer+"\xff", 255, []byte{1, 2})
	want := `"é\U0001fae9\ua7cb" [["\U0001fae9\ua7cb" "\xff"]] ` + newer + "\xff 0xff 01"
	if got != want {
		t.Errorf("got %+q, want %+q", got, want)
	}
}
