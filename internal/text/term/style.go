package term

import (
	"strconv"
	"strings"
)

// Style is how a piece of text looks. The zero value is plain text.
type Style struct {
	color, background                      uint8 // 0 is the default; otherwise 1 + the index of one of 16 colours
	bold, faint, italic, underline, invert bool
}

// Classes returns the style's CSS classes, separated by spaces, or "" for plain text.
func (s Style) Classes() string {
	if s == (Style{}) {
		return ""
	}
	color := s.color
	back := s.background
	var all []string
	if s.invert {
		color, back = back, color
		if color == 0 && back == 0 {
			all = append(all, "inv")
		}
	}
	if color > 0 {
		all = append(all, "c"+strconv.Itoa(int(color-1)))
	}
	if back > 0 {
		all = append(all, "k"+strconv.Itoa(int(back-1)))
	}
	for _, on := range []struct {
		set  bool
		name string
	}{{s.bold, "b"}, {s.faint, "f"}, {s.italic, "i"}, {s.underline, "u"}} {
		if on.set {
			all = append(all, on.name)
		}
	}
	return strings.Join(all, " ")
}

// applySGR applies the parameters of one "select graphic rendition" sequence.
func (s *Style) applySGR(params string) {
	codes := strings.FieldsFunc(params, func(r rune) bool { return r == ';' || r == ':' })
	if len(codes) == 0 {
		*s = Style{}
	}
	for i := 0; i < len(codes); i++ {
		code, err := strconv.Atoi(codes[i])
		if err != nil {
			return
		}
		if code == 38 || code == 48 {
			color, used := parseExtendedColor(codes[i+1:])
			i += used
			if code == 38 {
				s.color = color
			} else {
				s.background = color
			}
			continue
		}
		s.applyCode(code)
	}
}

func (s *Style) applyCode(code int) {
	switch {
	case code == 0:
		*s = Style{}
	case code == 1:
		s.bold = true
	case code == 2:
		s.faint = true
	case code == 3:
		s.italic = true
	case code == 4:
		s.underline = true
	case code == 7:
		s.invert = true
	case code == 22:
		s.bold = false
		s.faint = false
	case code == 23:
		s.italic = false
	case code == 24:
		s.underline = false
	case code == 27:
		s.invert = false
	case code >= 30 && code <= 37:
		s.color = uint8(code-30) + 1
	case code == 39:
		s.color = 0
	case code >= 40 && code <= 47:
		s.background = uint8(code-40) + 1
	case code == 49:
		s.background = 0
	case code >= 90 && code <= 97:
		s.color = uint8(code-90) + 9
	case code >= 100 && code <= 107:
		s.background = uint8(code-100) + 9
	}
}

// parseExtendedColor parses a 256-colour or RGB parameter and returns the nearest of the 16 basic colours,
// which are readable on the page's background.
func parseExtendedColor(codes []string) (color uint8, used int) {
	numbers := make([]int, 0, 4)
	for _, c := range codes[:min(len(codes), 4)] {
		n, err := strconv.Atoi(c)
		if err != nil {
			break
		}
		numbers = append(numbers, min(max(n, 0), 255))
	}
	switch {
	case len(numbers) >= 2 && numbers[0] == 5:
		return paletteColor(numbers[1]) + 1, 2
	case len(numbers) == 4 && numbers[0] == 2:
		return nearestColor(numbers[1], numbers[2], numbers[3]) + 1, 4
	}
	return 0, len(codes) // not understood; skip the remaining codes, which may be its arguments
}

func paletteColor(n int) uint8 {
	switch {
	case n < 16:
		return uint8(n)
	case n >= 232:
		grey := 8 + 10*(n-232)
		return nearestColor(grey, grey, grey)
	}
	level := func(n int) int {
		if n == 0 {
			return 0
		}
		return 55 + 40*n
	}
	n -= 16
	return nearestColor(level(n/36), level(n/6%6), level(n%6))
}

// nearestColor returns the basic colour with the same dominant channels, bright if one channel is strong.
func nearestColor(r, g, b int) uint8 {
	strongest := max(r, g, b)
	switch {
	case strongest < 48:
		return 0
	case strongest-min(r, g, b) < 32: // grey
		return map[bool]uint8{true: 7, false: 8}[strongest > 160]
	}
	var color uint8
	for i, part := range []int{r, g, b} {
		if 2*part > strongest {
			color |= 1 << i
		}
	}
	if strongest > 200 {
		color += 8
	}
	return color
}
