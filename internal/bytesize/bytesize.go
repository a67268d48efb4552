// Package bytesize reads and writes sizes in flags and configuration files.
package bytesize

import (
	"fmt"
	"math/big"
	"strconv"
	"strings"

	"github.com/weirbuild/weir/internal/text/lazyregexp"
)

// Size is a number of bytes, written as in 500MiB.
type Size int64

var units = []struct {
	suffix string
	bytes  int64
}{{"TiB", 1 << 40}, {"GiB", 1 << 30}, {"MiB", 1 << 20}, {"KiB", 1 << 10}, {"B", 1}}

// String uses the largest unit that gives a whole number.
func (s Size) String() string {
	for _, u := range units {
		if s != 0 && int64(s)%u.bytes == 0 {
			return strconv.FormatInt(int64(s)/u.bytes, 10) + u.suffix
		}
	}
	return "0" // with a unit, a flag's help would show zero as a default value
}

// sizePattern is a number, and a unit: its prefix, "i" and "B", each optional.
var sizePattern = lazyregexp.New(`^(\+?\d{1,30}(?:\.\d{1,30})?|\.\d{1,30})\s*(?:([kmgtp])(i?))?(b?)$`)

// Set reads a size in upper or lower case. KiB, Ki and K are 1024 bytes, KB is 1000, and likewise
// for M, G, T and P. A number alone is bytes. A fraction, as in 1.5GiB, is rounded down to bytes.
func (s *Size) Set(text string) error {
	m := sizePattern.FindStringSubmatch(strings.ToLower(strings.TrimSpace(text)))
	if m == nil || (m[2] == "" && strings.Contains(m[1], ".")) {
		return fmt.Errorf("%q is not a size such as 500MiB, 1.5GiB or 20GB", text)
	}
	base := big.NewRat(1024, 1)
	if m[3] == "" && m[4] != "" {
		base = big.NewRat(1000, 1)
	}
	size, _ := new(big.Rat).SetString(m[1]) // sizePattern admits only numbers
	if m[2] != "" {
		for range strings.Index("kmgtp", m[2]) + 1 {
			size.Mul(size, base)
		}
	}
	n := new(big.Int).Quo(size.Num(), size.Denom())
	switch {
	case n.Cmp(big.NewInt(1<<62)) > 0:
		return fmt.Errorf("%q is too large for a size", text)
	case n.Sign() == 0 && size.Sign() != 0: // do not round down to 0, which often means "no limit"
		return fmt.Errorf("%q is less than a byte", text)
	}
	*s = Size(n.Int64())
	return nil
}

// Type returns the name of the value's type in a flag's help.
func (s *Size) Type() string { return "size" }

// Rounded writes a measured number of bytes for people, as in 812 B, 1.5 MiB or 20 GiB.
func Rounded(n int64) string {
	for _, u := range units[:len(units)-1] {
		if n >= u.bytes {
			return strings.TrimSuffix(strconv.FormatFloat(float64(n)/float64(u.bytes), 'f', 1, 64), ".0") + " " + u.suffix
		}
	}
	return strconv.FormatInt(n, 10) + " B"
}
