package gateway

import (
	"errors"
	"net/url"
	"slices"
	"strings"

	"github.com/weirbuild/weir/proto/capability"
)

// objectIDParams are the parameters of a weir capability that its object id includes.
var objectIDParams = []string{capability.ParamKind, capability.ParamPool, capability.ParamSeal, capability.ParamKey}

// ObjectID encodes a weir capability as an object id. It omits the cluster's addresses and pins, which
// the gateway knows.
func ObjectID(c capability.Capability) string {
	params := url.Values{}
	for _, key := range objectIDParams {
		if values := c.Values(key); len(values) > 0 {
			params[key] = values
		}
	}
	return c.Token().Reveal() + "?" + params.Encode()
}

var errUnknownID = errors.New("this capability is not known here: it was removed, or is for another server")

// ParseObjectID converts an object id back to a weir capability, with the addresses and pins of home.
func ParseObjectID(id string, home capability.Capability) (capability.Capability, error) {
	text, query, _ := strings.Cut(id, "?")
	token, err := capability.ParseToken(text)
	if err != nil {
		return capability.Capability{}, errUnknownID
	}
	params, err := url.ParseQuery(query)
	if err != nil {
		return capability.Capability{}, errUnknownID
	}
	c, err := capability.New(token, home.Addrs(), home.Pins())
	for key, values := range params {
		if err == nil && slices.Contains(objectIDParams, key) {
			c, err = c.WithValues(key, values...)
		}
	}
	return c, err
}
