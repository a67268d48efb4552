package s3

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"gopkg.in/ini.v1"
)

// awsConfig has the settings of AWS's own tools: the environment, and then a profile in ~/.aws/config.
type awsConfig struct {
	profile string            // name of the profile's section in the file
	values  map[string]string // by SECTION/KEY, or SECTION/KEY/NESTED-KEY
}

func configFile() string      { return findAWSFile("AWS_CONFIG_FILE", "config") }
func credentialsFile() string { return findAWSFile("AWS_SHARED_CREDENTIALS_FILE", "credentials") }

// findAWSFile returns the file that a variable names, or else the one with that name in ~/.aws, or "".
func findAWSFile(variable, name string) string {
	file := os.Getenv(variable)
	if home, err := os.UserHomeDir(); file == "" && err == nil {
		return filepath.Join(home, ".aws", name)
	}
	return file
}

// loadAWSConfig reads AWS_CONFIG_FILE, or else ~/.aws/config. A missing file counts as empty.
func loadAWSConfig() (awsConfig, error) {
	c := awsConfig{profile: "profile " + cmp.Or(os.Getenv("AWS_PROFILE"), "default"), values: map[string]string{}}
	file := configFile()
	text, err := os.ReadFile(file)
	// a service's home directory is often unreadable
	hidden := errors.Is(err, fs.ErrPermission) && os.Getenv("AWS_CONFIG_FILE") == ""
	if err != nil && !errors.Is(err, fs.ErrNotExist) && !hidden {
		return c, fmt.Errorf("read the AWS settings: %w", err)
	}
	parsed, err := ini.LoadSources(ini.LoadOptions{
		AllowNestedValues: true, InsensitiveKeys: true, IgnoreInlineComment: true, IgnoreContinuation: true, SkipUnrecognizableLines: true,
	}, unindentKeys(string(text)))
	if err != nil { // The parser's error quotes the line, which may hold a key.
		return c, fmt.Errorf("read the AWS settings in %s: a line is malformed; look for a missing ] or closing quote", file)
	}
	for _, section := range parsed.Sections() {
		name := strings.Join(strings.Fields(section.Name()), " ")
		if name == "default" {
			name = "profile default"
		}
		for _, key := range section.Keys() {
			c.values[name+"/"+key.Name()] = key.Value()
			for _, line := range key.NestedValues() {
				nested, value, _ := strings.Cut(line, "=")
				c.values[name+"/"+key.Name()+"/"+strings.ToLower(strings.TrimSpace(nested))] = strings.TrimSpace(value)
			}
		}
	}
	return c, nil
}

// unindentKeys leaves only the nested lines indented. For AWS's tools, those are the lines that are deeper than a
// key without a value before them. The parser would take every indented line after such a key as nested.
func unindentKeys(text string) (result []byte) {
	hasParent := false
	parentDepth := 0
	for line := range strings.Lines(text) {
		content := strings.TrimLeft(line, " \t")
		depth := len(line) - len(content)
		switch {
		case strings.TrimSpace(content) == "", content[0] == '#', content[0] == ';':
		case hasParent && depth > parentDepth:
			result = append(result, line...)
		default:
			result = append(result, content...)
			delimiter := strings.IndexAny(content, "=:")
			hasParent = delimiter >= 0 && strings.TrimSpace(content[delimiter+1:]) == ""
			parentDepth = depth
		}
	}
	return result
}

func (c awsConfig) profileValue(key string) string { return c.values[c.profile+"/"+key] }

func (c awsConfig) region() string {
	return cmp.Or(os.Getenv("AWS_REGION"), os.Getenv("AWS_DEFAULT_REGION"), c.profileValue("region"))
}

// serviceEndpoint returns the URL of a service, such as s3, or "" for Amazon's.
func (c awsConfig) serviceEndpoint(service string) string {
	if strings.EqualFold(cmp.Or(os.Getenv("AWS_IGNORE_CONFIGURED_ENDPOINT_URLS"), c.profileValue("ignore_configured_endpoint_urls")), "true") {
		return ""
	}
	return cmp.Or(os.Getenv("AWS_ENDPOINT_URL_"+strings.ToUpper(service)), os.Getenv("AWS_ENDPOINT_URL"),
		c.values["services "+c.profileValue("services")+"/"+service+"/endpoint_url"], c.profileValue("endpoint_url"))
}

// allowsDualStack reports whether Amazon's dual-stack names may be used if no endpoint is given.
func (c awsConfig) allowsDualStack() bool {
	return !strings.EqualFold(cmp.Or(os.Getenv("AWS_USE_DUALSTACK_ENDPOINT"), c.profileValue("use_dualstack_endpoint")), "false")
}
