package client

import "net/http"

// BucketTransport returns the client's S3 transport, so that a test can set the trusted CAs. The
// system's CAs cannot be changed, because a process reads them only once.
func BucketTransport(c *Client) *http.Transport { return c.pool.bucket.transport }
