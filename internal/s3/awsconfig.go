package s3

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/minio/minio-go/v7/pkg/credentials"
	"gopkg.in/ini.v1"

	"github.com/weirbuild/weir/internal/syncs"
)

// roleTimeout limits each request for a role's keys.
const roleTimeout = 10 * time.Second

// awsConfig has the settings of AWS's own tools: the environment, and then a profile in ~/.aws/config.
type awsConfig struct {
	profile string            // name of the profile's section in the file
	values  map[string]string // by SECTION/KEY, or SECTION/KEY/NESTED-KEY
}

// loadAWSConfig reads AWS_CONFIG_FILE, or else ~/.aws/config. A missing file counts as empty.
func loadAWSConfig() (awsConfig, error) {
	c := awsConfig{profile: "profile " + cmp.Or(os.Getenv("AWS_PROFILE"), "default"), values: map[string]string{}}
	file := os.Getenv("AWS_CONFIG_FILE")
	if home, err := os.UserHomeDir(); file == "" && err == nil {
		file = filepath.Join(home, ".aws", "config")
	}
	text, err := os.ReadFile(file)
	// a service's home directory is often unreadable
	hidden := errors.Is(err, fs.ErrPermission) && os.Getenv("AWS_CONFIG_FILE") == ""
	if err != nil && !errors.Is(err, fs.ErrNotExist) && !hidden {
		return c, fmt.Errorf("read the AWS settings: %w", err)
	}
	parsed, err := ini.LoadSources(ini.LoadOptions{
		AllowNestedValues: true, InsensitiveKeys: true, IgnoreInlineComment: true, IgnoreContinuation: true, SkipUnrecognizableLines: true,
	}, text)
	if err != nil {
		return c, fmt.Errorf("read the AWS settings in %s: %w", file, err)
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

// roleKeys returns the keys of the role of a Kubernetes service account, a container or a machine.
// They are fetched at their first use, and again before they expire.
func (c awsConfig) roleKeys() (*credentials.Credentials, error) {
	transport := &http.Transport{DisableKeepAlives: true} // no proxy can reach a metadata service
	role := &credentials.IAM{Region: c.region(), Client: &http.Client{Transport: transport, Timeout: roleTimeout}}
	switch {
	case os.Getenv("AWS_WEB_IDENTITY_TOKEN_FILE") != "":
		transport.Proxy = http.ProxyFromEnvironment
		role.Endpoint = c.serviceEndpoint("sts")
		if role.Endpoint != "" && !strings.HasPrefix(role.Endpoint, "https://") {
			return nil, errors.New("--s3-role: the STS endpoint in the AWS settings must begin with https://")
		}
	case os.Getenv("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI") != "", os.Getenv("AWS_CONTAINER_CREDENTIALS_FULL_URI") != "":
	case strings.EqualFold(os.Getenv("AWS_EC2_METADATA_DISABLED"), "true"):
		return nil, errors.New("--s3-role needs the machine's metadata service, but AWS_EC2_METADATA_DISABLED is true: unset it, or use keys")
	default:
		endpoint := cmp.Or(os.Getenv("AWS_EC2_METADATA_SERVICE_ENDPOINT"), c.profileValue("ec2_metadata_service_endpoint"))
		role.Endpoint = strings.TrimRight(endpoint, "/")
	}
	return credentials.New(role), nil
}

// storedKeys returns the keys in the environment or in AWS's files.
func storedKeys() (*credentials.Credentials, error) {
	keys := credentials.New(timedKeys{
		credentials.NewChainCredentials([]credentials.Provider{&credentials.EnvAWS{}, &credentials.FileAWSCredentials{}}),
	})
	found, err := keys.GetWithContext(nil)
	if err != nil {
		return nil, err
	}
	if found.AccessKeyID == "" || found.SecretAccessKey == "" {
		return nil, errors.New("there are no keys for S3: " +
			"set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_SHARED_CREDENTIALS_FILE, or use --s3-role")
	}
	return keys, nil
}

// keysTimeout is how long a profile's credential_process or SSO portal may take. Callers give up
// after a minute. This timeout is shorter, so that the error names the real cause.
const keysTimeout = 45 * time.Second

// timedKeys is a credentials provider that limits the wait for keys, because the library cannot
// stop a credential_process. No second process starts while the first hangs.
type timedKeys struct{ source *credentials.Credentials }

// IsExpired implements credentials.Provider. It always returns true, because k.source caches the
// keys itself, and asking k.source could block.
func (timedKeys) IsExpired() bool { return true }

// Retrieve implements credentials.Provider.
func (k timedKeys) Retrieve() (credentials.Value, error) { return k.RetrieveWithCredContext(nil) }

// RetrieveWithCredContext implements credentials.Provider.
func (k timedKeys) RetrieveWithCredContext(c *credentials.CredContext) (credentials.Value, error) {
	late := fmt.Errorf("the AWS profile's credential_process or SSO portal gave no keys within %v: "+
		"end that program if it hangs, and try it by hand", keysTimeout)
	ctx, cancel := context.WithTimeoutCause(context.Background(), keysTimeout, late)
	defer cancel()
	return syncs.Await(ctx, func() (credentials.Value, error) { return k.source.GetWithContext(c) })
}
