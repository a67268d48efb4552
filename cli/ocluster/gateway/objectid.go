package gateway

import (
	"errors"
	"net/url"
	"slices"
	"strings"

	"github.com/weirbuild/weir/proto/capability"
)

// objectIDParams are the parameters of a weir capability that an object's id has too.
var objectIDParams = []string{capability.ParamKind, capability.ParamPool, capability.ParamSeal, capability.ParamKey}

// ObjectID is the id of the object that stands for a weir capability: all of it but the
// cluster's addresses and authorities, which the gateway knows.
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

// Card makes the weir capability that an object's id stands for, for the cluster of home.
func Card(id string, home capability.Capability) (capability.Capability, error) {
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
