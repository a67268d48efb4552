// Package s3 opens a prefix in an S3 bucket, with the settings and credentials that AWS's own tools would
// use.
package s3

import (
	"cmp"
	"errors"
	"fmt"
	"net/url"
	"strings"
	"sync"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/s3utils"
	"github.com/spf13/pflag"
)

// Scheme is the beginning of an S3 URL such as s3://BUCKET/PREFIX.
const Scheme = "s3://"

// Place is a prefix in a bucket, and a client for its server.
type Place struct {
	Options minio.Options // as configured; Call may have found another region
	Host    string
	Bucket  string
	Prefix  string // empty, or ends with a slash

	usesDualStack bool // Amazon's names are those that have IPv6 addresses too

	mu          sync.Mutex
	client      *minio.Client
	region      string // of client
	hasAnswered bool
}

// Options configures access to a bucket. Empty fields default to the settings of AWS's own tools.
type Options struct {
	Endpoint   string
	Addressing string // auto, path or virtual
	Role       bool   // use the keys of the machine's or container's role
}

// AddFlags adds a flag for each field.
func (o *Options) AddFlags(fs *pflag.FlagSet) {
	fs.StringVar(&o.Endpoint, "s3-endpoint", "", "https `URL` of the S3 server (default: that in the AWS settings, or Amazon S3)")
	fs.StringVar(&o.Addressing, "s3-addressing", "",
		"`style` of a bucket's URL: auto, path or virtual (default: that in the AWS settings, or auto)")
	fs.BoolVar(&o.Role, "s3-role", false, "get the S3 credentials from the IAM role of the machine, container or service account")
}

var addressingStyles = map[string]minio.BucketLookupType{
	"auto":    minio.BucketLookupAuto,
	"path":    minio.BucketLookupPath,
	"virtual": minio.BucketLookupDNS,
}

// Open opens s3://BUCKET/PREFIX. It makes no connection to the server.
func Open(place string, o Options) (*Place, error) {
	bucket, prefix, _ := strings.Cut(strings.TrimPrefix(place, Scheme), "/")
	if err := s3utils.CheckValidBucketName(bucket); err != nil {
		return nil, fmt.Errorf("%s: %w: use s3://BUCKET/PREFIX", place, err)
	}
	prefix = strings.Trim(prefix, "/")
	if prefix != "" {
		prefix += "/"
	}
	config, err := loadAWSConfig()
	if err != nil {
		return nil, err
	}
	endpoint := cmp.Or(o.Endpoint, config.serviceEndpoint("s3"))
	u, err := url.Parse(cmp.Or(endpoint, "https://s3.amazonaws.com"))
	if err != nil || !isHTTPSOrigin(u) {
		return nil, errors.New("--s3-endpoint, or the endpoint in the AWS settings: " +
			"use https://HOST or https://HOST:PORT; SSL_CERT_FILE names a CA of your own")
	}
	style, ok := addressingStyles[cmp.Or(o.Addressing, config.profileValue("s3/addressing_style"), "auto")]
	if !ok {
		return nil, errors.New("--s3-addressing, or addressing_style in the AWS settings: use auto, path or virtual")
	}
	findKeys := config.storedKeys
	if o.Role {
		findKeys = config.roleKeys
	}
	s := &Place{
		Host:    u.Host,
		Bucket:  bucket,
		Prefix:  prefix,
		Options: minio.Options{Secure: true, Region: config.region(), BucketLookup: style, MaxRetries: 3},
	}
	if endpoint != "" {
		s.usesDualStack = strings.Contains(u.Host, "dualstack.")
	} else {
		s.usesDualStack = config.allowsDualStack()
	}
	if s.Options.Creds, err = findKeys(); err != nil {
		return nil, err
	}
	s.region = s.Options.Region
	if s.client, err = s.newClient(&s.Options); err != nil {
		return nil, fmt.Errorf("--s3-endpoint: %w", err)
	}
	return s, nil
}

// newClient returns a client for the region in o. For an endpoint of Amazon's, the client derives the
// server's name from that region.
func (p *Place) newClient(o *minio.Options) (*minio.Client, error) {
	client, err := minio.New(p.Host, o)
	if err != nil {
		return nil, err
	}
	client.SetS3EnableDualstack(p.usesDualStack)
	return client, nil
}

// isHTTPSOrigin reports whether an address has the form https://HOST or https://HOST:PORT, without a user or a path.
func isHTTPSOrigin(u *url.URL) bool {
	if u.Scheme != "https" || u.Host == "" {
		return false
	}
	return u.User == nil && strings.Trim(u.Path, "/") == ""
}
