// Package logins says which clients may use the logins of a worker's user, and finds those logins: ssh keys,
// client certificates, Kerberos tickets and registry logins. It never returns a secret.
package logins

import (
	"slices"
	"strings"
)

// All stands for every client in Clients.
const All = "*"

// Clients is the value of --git-credentials-for or --registry-logins-for. It is nil if the flag is not set,
// which lends the user's logins to no client.
type Clients []string

// NamesAll reports whether every client may use the logins.
func (c Clients) NamesAll() bool { return slices.Contains(c, All) }

// IsList reports whether the operator has listed the clients by name, even if the list is empty.
// Only such a list keeps what was fetched with the logins apart from what was fetched without them.
func (c Clients) IsList() bool { return c != nil && !c.NamesAll() }

// Includes reports whether a client may use the logins.
func (c Clients) Includes(client string) bool {
	return c.NamesAll() || (client != "" && slices.Contains(c, client))
}

// String formats the clients for a log. Client names have no spaces, so "all clients" and "no client"
// cannot be mistaken for one.
func (c Clients) String() string {
	switch {
	case c.NamesAll():
		return "all clients"
	case len(c) == 0:
		return "no client"
	}
	return strings.Join(c, ",")
}
