package jobfiles

import (
	"strings"

	"github.com/weirbuild/weir/workerd/internal/copies"
)

// keptContextPrefix begins the names under which release 0.6.0 kept the checkouts of Dockerfile jobs in the store of caches.
const keptContextPrefix = `build context of "`

// discardKeptContexts removes the Dockerfile checkouts that release 0.6.0 kept in the store. No job
// uses them any more.
func discardKeptContexts(store *copies.Store) {
	isKeptContext := func(c *copies.Copy) bool { return strings.HasPrefix(c.Key.Name, keptContextPrefix) }
	store.DiscardCopies(store.RemoveIdle(isKeptContext)...)
}
