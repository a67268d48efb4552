package s3

import (
	"errors"
	"net/http"
	"strings"

	"github.com/minio/minio-go/v7"
)

// Call runs a request. If the server answers that the bucket is in another region, Call switches to that
// region and runs the request again. So credentials do not need the permission s3:GetBucketLocation.
func (p *Place) Call(request func(*minio.Client) error) error {
	client := p.Client()
	err := request(client)
	if next := p.followRegion(err); err != nil && next != client {
		err = request(next)
	}
	return explainUnnamedRegion(err)
}

// explainUnnamedRegion adds advice to an answer that refuses the region, but names no other. The error keeps
// its type, because minio.ToErrorResponse does not unwrap errors.
func explainUnnamedRegion(err error) error {
	answer := minio.ToErrorResponse(err)
	isAboutRegion := answer.StatusCode == http.StatusMovedPermanently || answer.Code == "IllegalLocationConstraintException" ||
		answer.Code == minio.InvalidRegion ||
		(answer.Code == minio.AuthorizationHeaderMalformed && strings.Contains(strings.ToLower(answer.Message), "region"))
	if !isAboutRegion || answer.Region != "" {
		return err
	}
	answer.Message = strings.TrimSuffix(answer.Error(), ".") + "; set AWS_REGION to the bucket's region"
	return answer
}

// Client returns the client for the region that the latest Call has found.
func (p *Place) Client() *minio.Client {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.client
}

// HasAnswered reports whether the server has answered a Call. Until then, the region may be wrong.
func (p *Place) HasAnswered() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.hasAnswered
}

// followRegion switches to the region that a request's error names, if any, and returns the current client.
func (p *Place) followRegion(err error) *minio.Client {
	p.mu.Lock()
	defer p.mu.Unlock()
	answer, isAnswer := errors.AsType[minio.ErrorResponse](err)
	p.hasAnswered = p.hasAnswered || err == nil || isAnswer
	if answer.Region == "" || answer.Region == p.region {
		return p.client
	}
	options := p.Options
	options.Region = answer.Region
	if client, err := p.newClient(&options); err == nil {
		p.client = client
		p.region = answer.Region
	}
	return p.client
}
