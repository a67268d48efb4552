// Package duration parses human-readable durations.
package duration

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/weirbuild/weir/internal/text/lazyregexp"
)

var (
	daysOrWeeks      = lazyregexp.New(`[0-9.]+[dw]`)
	blanksAfterUnit  = lazyregexp.New(`([a-z]) +([0-9])`)
	blanksBeforeUnit = lazyregexp.New(`([0-9]) +([a-z])`)
)

// Parse is like time.ParseDuration, but also knows days (7d, always 24 hours) and weeks (2w), and
// allows blanks around units (1d 12h).
func Parse(text string) (time.Duration, error) {
	joined := blanksAfterUnit.ReplaceAllString(blanksBeforeUnit.ReplaceAllString(strings.TrimSpace(text), "$1$2"), "$1$2")
	d, err := time.ParseDuration(daysOrWeeks.ReplaceAllStringFunc(joined, inHours))
	if err != nil {
		return 0, fmt.Errorf("%q is not a duration such as 30s, 5m, 1h30m or 7d", text)
	}
	return d, nil
}

func inHours(part string) string {
	days, err := strconv.ParseFloat(part[:len(part)-1], 64)
	if err != nil {
		return part
	}
	if strings.HasSuffix(part, "w") {
		days *= 7
	}
	return strconv.FormatFloat(days*24, 'f', 10, 64) + "h"
}
