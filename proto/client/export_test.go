package client

import "net/http"

// BucketTransport lets a test choose whom the client trusts: a process reads the system's CAs only once.
func BucketTransport(c *Client) *http.Transport { return c.pool.bucket.transport }
