package jobfiles

import (
	"strings"

	"github.com/weirbuild/weir/workerd/internal/dirs/dirstore"
)

// keptContextPrefix begins the names under which release 0.6.0 kept the checkouts of Dockerfile jobs in the store of caches.
const keptContextPrefix = `build context of "`

// discardKeptContexts removes the Dockerfile checkouts that release 0.6.0 kept in the store. No job
// uses them any more.
func discardKeptContexts(store *dirstore.Store) {
	isKeptContext := func(c *dirstore.Copy) bool { return strings.HasPrefix(c.Key.Name, keptContextPrefix) }
	store.DiscardCopies(store.RemoveIdle(isKeptContext)...)
}
