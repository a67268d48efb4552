package artifacts

import (
	"context"
	"fmt"
	"maps"
	"os"
	"path"
	"slices"

	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/layers"
	"github.com/weirbuild/weir/workerd/internal/jobfiles/logline"
)

// A workspace keeps its outputs, so the patterns of a project match them after every command. A file is not stored
// again if the command has not written it, and the client has its very content.

// leaveOutUnchanged takes such files out of a selection, and reports whether there were any.
func (pk *packer) leaveOutUnchanged(ctx context.Context, root *os.Root, s *bundle.Selection) bool {
	storedBy := pk.findAtClient(ctx, root, s.Entries)
	for _, e := range s.Entries {
		if _, isLeftOut := storedBy[e.Name]; e.Type == bundle.HardLink && !isLeftOut {
			delete(storedBy, e.Link) // a hard link needs its file
		}
	}
	if len(storedBy) == 0 {
		return false
	}
	// Go backwards, so that a directory comes after its content. It stays unless all of that is left out.
	hasLost := map[string]bool{}
	hasKept := map[string]bool{}
	var kept []bundle.Entry
	for _, e := range slices.Backward(s.Entries) {
		job, isLeftOut := storedBy[e.Name]
		if isLeftOut {
			pk.leftOut[job] = append(pk.leftOut[job], e.Name)
		}
		if isLeftOut && e.Type == bundle.File {
			s.Bytes -= e.Size
		}
		if isLeftOut || (hasLost[e.Name] && !hasKept[e.Name]) {
			hasLost[path.Dir(e.Name)] = true
			continue
		}
		hasKept[path.Dir(e.Name)] = true
		kept = append(kept, e)
	}
	slices.Reverse(kept)
	s.Entries = kept
	return true
}

// findAtClient returns the unchanged entries that the client has, with the jobs that have stored them.
func (pk *packer) findAtClient(ctx context.Context, root *os.Root, entries []bundle.Entry) map[string]uint64 {
	if len(pk.AtClient) == 0 {
		return nil
	}
	jobOfVersion := map[string]uint64{}
	for job, versions := range pk.AtClient {
		for _, version := range versions {
			jobOfVersion[version] = job
		}
	}
	disk := tree.NewCursor(root)
	defer disk.Close()
	storedBy := map[string]uint64{}
	for i := range entries {
		e := &entries[i]
		if e.Type == bundle.Dir || ctx.Err() != nil || !pk.isEarlier(disk, e.Name) {
			continue
		}
		file, _, err := disk.Describe(e.Name)
		if err != nil { // packing it reports the error
			continue
		}
		if job, ok := jobOfVersion[layers.IdentifyArtifact(e, file.Digest)]; ok {
			storedBy[e.Name] = job
		}
	}
	return storedBy
}

// listLeftOut returns the content of layers.LeftOutList.
func (pk *packer) listLeftOut() (list []byte) {
	for _, job := range slices.Sorted(maps.Keys(pk.leftOut)) {
		slices.SortFunc(pk.leftOut[job], tree.CompareNames)
		for _, name := range pk.leftOut[job] {
			list = fmt.Appendf(list, "job %d has stored %q\n", job, name)
		}
	}
	return list
}

// markLeftOut counts the left-out files in the manifest, and names them for the log.
func (pk *packer) markLeftOut() {
	for _, job := range slices.Sorted(maps.Keys(pk.leftOut)) {
		names := pk.leftOut[job]
		pk.Content.Manifest.LeftOutFiles += int64(len(names))
		pk.LeftOutNotes = append(pk.LeftOutNotes,
			fmt.Sprintf("left out %s, which job %d has stored, and which you have unchanged", logline.DescribeNames(names), job))
	}
}
