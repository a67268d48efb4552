package dirsync

import (
	"bytes"
	"encoding/hex"
	"maps"
	"os"
	"path"
	"slices"
	"strings"

	"github.com/weirbuild/weir/internal/text/lazyregexp"
	"github.com/weirbuild/weir/internal/tree"
)

// Commits and refs never come back, so a later git push on a CI runner would miss them, and pass. This file finds
// such refs. What the runner has already, or can fetch itself, is not lost.

// lastFetched matches the log of a ref that a fetch has set last. The client's configuration gives tags a log too.
var lastFetched = lazyregexp.New(`\t(fetch\b|pull\b.*: storing).*\n$`)

// FindOtherHead returns the name of a HEAD that is at another commit than the one that was sent, or "". The job's
// files then belong to that commit, and must not come back. Call it before the job's end changes the record.
func (t *Tracker) FindOtherHead(root *os.Root) string {
	for _, prefix := range listRepositories(t.files) {
		now := readHead(readFromDisk(root), prefix)
		isRemoved := now == head{}
		if !isRemoved && now.commit != readHead(t.readAsSent, prefix).commit {
			return prefix + "HEAD"
		}
	}
	return ""
}

// FindLostRef returns a tag that the job has set other than by a fetch, or another ref that it has left at a commit
// that was neither sent nor fetched. It returns "" if there is none. The stash does not count.
// Call it before the job's end changes the record.
func (t *Tracker) FindLostRef(root *os.Root) string {
	for _, prefix := range listRepositories(t.files) {
		now, err := readRefsOnDisk(root, prefix)
		if err != nil { // the job has removed the repository
			continue
		}
		sent := t.readSentRefs(prefix)
		var own []string
		fetched, _ := readFromDisk(root)(prefix + ".git/FETCH_HEAD") // missing if nothing was fetched
		isKnown := map[string]bool{}
		for line := range strings.Lines(string(fetched)) {
			id, _, _ := strings.Cut(line, "\t")
			isKnown[id] = true
		}
		for _, name := range slices.Sorted(maps.Keys(now)) {
			switch {
			case name == "refs/stash":
			case now[name] == sent[name], strings.HasPrefix(name, "refs/remotes/"), wasFetchedLast(root, prefix, name):
				isKnown[now[name]] = true
			default:
				own = append(own, name)
			}
		}
		for _, name := range own {
			if strings.HasPrefix(name, "refs/tags/") {
				return prefix + name
			}
			if id := now[name]; !isKnown[id] && !t.wasSent(root, prefix, id) {
				return prefix + name
			}
		}
	}
	return ""
}

func wasFetchedLast(root *os.Root, prefix, ref string) bool {
	log, _ := readFromDisk(root)(prefix + ".git/logs/" + ref) // without a log, the ref counts as the job's own
	return lastFetched.Match(log)
}

// wasSent reports whether the upload has an object. After git gc, it only knows those that a sent ref names.
func (t *Tracker) wasSent(root *os.Root, prefix, id string) bool {
	raw, err := hex.DecodeString(id)
	if err != nil || len(raw) < len(tree.GitID{}) {
		return false
	}
	isNamed := id == readHead(t.readAsSent, prefix).commit || slices.Contains(slices.Collect(maps.Values(t.readSentRefs(prefix))), id)
	if isNamed || t.Has(prefix+".git/objects/"+id[:2]+"/"+id[2:]) {
		return true
	}
	return slices.ContainsFunc(tree.Below(t.files, prefix+".git/objects/pack"), func(f tree.File) bool {
		if path.Ext(f.Name) != ".idx" {
			return false
		}
		index, _ := tree.ReadFile(root, f.Name, maxIndexBytes) // git gc removes it
		return bytes.Contains(index, raw)                      // every version of the format stores ids as plain bytes
	})
}
