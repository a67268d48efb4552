package s3

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"time"

	"github.com/minio/minio-go/v7/pkg/credentials"
	"gopkg.in/ini.v1"

	"github.com/weirbuild/weir/internal/syncs"
)

// roleTimeout limits each request for a role's keys.
const roleTimeout = 10 * time.Second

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

// storedKeys returns the keys in the environment, or else those of the profile in AWS's files.
func (c awsConfig) storedKeys() (*credentials.Credentials, error) {
	keys := credentials.NewEnvAWS()
	found, _ := keys.GetWithContext(nil) // never fails
	if found.AccessKeyID != "" && found.SecretAccessKey != "" {
		return keys, nil
	}
	if found.AccessKeyID != "" || found.SecretAccessKey != "" {
		return nil, errors.New("there are no keys for S3: set both AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or neither")
	}
	keys = credentials.New(profileKeys{c, credentials.NewFileAWSCredentials("", "")})
	if _, err := keys.GetWithContext(nil); err != nil {
		return nil, fmt.Errorf("%w; repair the profile, "+
			"or set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_SHARED_CREDENTIALS_FILE, or use --s3-role", err)
	}
	return keys, nil
}

// keysTimeout is how long a profile's credential_process or SSO portal may take. Callers give up
// after a minute. This timeout is shorter, so that the error names the real cause.
const keysTimeout = 45 * time.Second

// profileKeys provides a profile's keys, or says why there are none. It limits the wait, because the library
// cannot stop a credential_process. No second process starts while the first hangs.
type profileKeys struct {
	config awsConfig
	source *credentials.Credentials
}

// IsExpired implements credentials.Provider. It always returns true, because k.source caches the
// keys itself, and asking k.source could block.
func (profileKeys) IsExpired() bool { return true }

// Retrieve implements credentials.Provider.
func (k profileKeys) Retrieve() (credentials.Value, error) { return k.RetrieveWithCredContext(nil) }

// RetrieveWithCredContext implements credentials.Provider.
func (k profileKeys) RetrieveWithCredContext(c *credentials.CredContext) (credentials.Value, error) {
	late := fmt.Errorf("its credential_process or SSO portal gave no keys within %v: "+
		"end that program if it hangs, and try it by hand", keysTimeout)
	ctx, cancel := context.WithTimeoutCause(context.Background(), keysTimeout, late)
	defer cancel()
	found, err := syncs.Await(ctx, func() (credentials.Value, error) { return k.source.GetWithContext(c) })
	if err != nil || found.AccessKeyID == "" || found.SecretAccessKey == "" {
		return credentials.Value{}, fmt.Errorf("there are no keys for S3 in the AWS %s: %s", k.config.profile, k.explainNoKeys(err))
	}
	return found, nil
}

// explainNoKeys says why the profile has given no keys. err is the library's error, and may be nil.
func (k profileKeys) explainNoKeys(err error) string {
	for _, file := range []string{configFile(), credentialsFile()} {
		_, loadErr := ini.Load(file)
		if _, isUnreadable := errors.AsType[*fs.PathError](loadErr); loadErr != nil && !isUnreadable {
			// The parser's error quotes the line, which may hold a key.
			return file + " has a line that is neither [SECTION] nor NAME = VALUE"
		}
	}
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		return fmt.Sprintf("its credential_process ended with %v, and printed %.300q", exit, strings.TrimSpace(string(exit.Stderr)))
	}
	switch {
	case err != nil:
		return err.Error()
	case k.config.profileValue("role_arn") != "":
		return "weir does not assume the role in its role_arn"
	}
	return "it has no aws_access_key_id and aws_secret_access_key, and no credential_process or SSO settings that give them"
}
