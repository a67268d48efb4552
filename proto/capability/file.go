package capability

import (
	"fmt"
	"os"
	"strings"

	"github.com/weirbuild/weir/internal/text/textfile"
	"github.com/weirbuild/weir/proto/mtls"
)

// Save writes the capability to a file that only its owner may read. It replaces an older file.
func (c Capability) Save(path string) error {
	if err := mtls.WriteSecret(path, []byte(c.Reveal()+"\n")); err != nil {
		return fmt.Errorf("save capability: %w", err)
	}
	return nil
}

// Load reads a capability from a file, even if an editor has saved it with a byte order mark. It
// refuses a file that other users can read. The file's group may read it, because secrets are often
// mounted that way. Anybody may read a public line.
func Load(path string) (Capability, error) {
	data, err := mtls.ReadSecret(path)
	if err != nil {
		if c, ok := loadPublic(path); ok {
			return c, nil
		}
		return Capability{}, fmt.Errorf("load capability: %w", err)
	}
	c, err := Parse(trimLine(textfile.String(data)))
	if err != nil {
		return Capability{}, fmt.Errorf("load %s: %w", path, err)
	}
	return c, nil
}

// loadPublic reads a public line from a regular file.
func loadPublic(path string) (Capability, bool) {
	if info, err := os.Stat(path); err != nil || !info.Mode().IsRegular() || info.Size() > 4*MaxLength {
		return Capability{}, false
	}
	data, _ := os.ReadFile(path) // without the data, Parse fails
	c, err := Parse(trimLine(textfile.String(data)))
	return c, err == nil && c.isPublic
}

// From reads a capability from text, which is either the capability itself or the name of a file
// with or without an @ before it. Errors never quote a capability.
func From(text string) (Capability, error) {
	text = trimLine(text)
	if strings.HasPrefix(text, scheme) {
		return Parse(text)
	}
	if strings.Contains(text, scheme) || strings.Contains(text, TokenPrefix) {
		return Capability{}, fmt.Errorf("neither a capability (it would begin with %s) nor the name of a file that contains one", scheme)
	}
	return Load(strings.TrimPrefix(text, "@"))
}

// trimLine removes white space and a byte order mark around a line.
func trimLine(text string) string { return strings.TrimSpace(strings.TrimPrefix(text, "\ufeff")) }

// FromEnv reads a capability from an environment variable and removes the variable, so that later
// processes do not inherit it. It returns false if the variable is unset or empty.
func FromEnv(name string) (Capability, bool, error) {
	text := strings.TrimSpace(os.Getenv(name))
	if err := os.Unsetenv(name); err != nil {
		return Capability{}, false, fmt.Errorf("remove %s from the environment: %w", name, err)
	}
	if text == "" {
		return Capability{}, false, nil
	}
	c, err := From(text)
	if err != nil {
		return Capability{}, true, fmt.Errorf("read %s: %w", name, err)
	}
	return c, true, nil
}
