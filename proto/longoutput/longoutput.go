// Package longoutput defines references to job outputs that are too long for the replicated state.
// Such an output is stored at the end of the attempt's log, which a majority of nodes keeps, and the
// job's outcome holds a reference to it instead.
//
// An ordinary output is never mistaken for a reference, because a reference contains the output's
// digest. The package does not read or write logs.
package longoutput

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"strconv"

	"github.com/weirbuild/weir/internal/text/lazyregexp"
)

// Limits of an output, in bytes.
const (
	MaxInlineBytes = 4 << 10 // the longest output that is stored in the outcome itself
	MaxBytes       = 1 << 20
)

// Ref locates an attempt's output in its log.
type Ref struct {
	Offset int64
	Length int64
	digest string
}

// New returns the reference for an output that begins at an offset.
func New(offset int64, output string) Ref { return Ref{offset, int64(len(output)), digestOf(output)} }

func digestOf(output string) string {
	sum := sha256.Sum256([]byte(output))
	return hex.EncodeToString(sum[:])
}

// String returns the human-readable text that is stored in the outcome.
func (r Ref) String() string {
	return fmt.Sprintf("%d bytes, in the log from byte %d (sha256:%s)", r.Length, r.Offset, r.digest)
}

var refPattern = lazyregexp.New(`^([0-9]{4,7}) bytes, in the log from byte ([0-9]{1,18}) \(sha256:([0-9a-f]{64})\)$`)

// Parse reads the result of String. ok is false for any other output.
func Parse(output string) (r Ref, ok bool) {
	m := refPattern.FindStringSubmatch(output)
	if m == nil {
		return r, false
	}
	r.digest = m[3]
	r.Length, _ = strconv.ParseInt(m[1], 10, 64) // the pattern allows only numbers that fit
	r.Offset, _ = strconv.ParseInt(m[2], 10, 64)
	return r, r.Length > MaxInlineBytes && r.Length <= MaxBytes
}

// Is reports whether the reference is to this output.
func (r Ref) Is(output string) bool { return digestOf(output) == r.digest }
