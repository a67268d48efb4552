package upload

import (
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"time"

	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/layers"
	"github.com/weirbuild/weir/proto/pb"
)

// Result describes a finished upload. A file from the job may replace a local file only if the
// local file is unchanged since it was sent.
type Result struct {
	ID     string           // for pb.JobSpec.Upload
	ID070  string           // the ID that release 0.7.0 gives the same upload; empty if it does not differ
	ID080  string           // likewise, for release 0.8.0
	Layers *pb.UploadLayers // nil if the upload is a single bundle
	Grown  []string         // the files that have grown while they were sent
	// GitError is why .git was left out, see Options.GitIsOptional.
	GitError error
	// RefsError is why GitScope.AllRefs was given up.
	RefsError error

	dir          string
	startedAt    time.Time   // the time just before the files were listed
	files        []tree.File // the files as they were sent
	repositories []repository
	borrowed     []*pb.Manifest // see stack.borrowed

	// These fields are for scanning the tree again, to find later edits.
	options  Options
	topTime  int64 // modification time of dir, before the files were listed
	gitFiles []tree.File
	skipped  []bundle.Skipped
	hasEdits bool // a Follower has sent edits

	keptTimes map[string]int64 // the sources of layers.Report.Kept, which the workspace may have from an earlier session

	isFollowed bool                    // until Follower.Close
	rules      ruleTexts               // at BeginSession
	inclusions []inclusion             // this command's, and then those of the others in the workspace
	unlisted   map[string]bool         // see view
	writeBacks []*Applied              // at a shell's prompts
	toldSkips  map[bundle.Skipped]bool // the files that the last of those write-backs skipped
}

// DigestFiles identifies the sent files outside .git, whatever their layers are.
func (r *Result) DigestFiles() string { return layers.Digest(r.files) }

// findSent returns a file as it was uploaded, or nil.
func (r *Result) findSent(name string) *tree.File {
	f := tree.Find(r.files, name)
	if f == nil || f.Type == tree.Absent {
		return nil
	}
	return f
}

// isOutdated reports whether the user has saved or deleted a file since the workspace got it.
func (r *Result) isOutdated(name string) bool {
	sentTime, isKnown := r.keptTimes[name]
	if sent := r.findSent(name); sent != nil {
		sentTime, isKnown = sent.Time, isFileOrLink(sent)
	}
	info, err := r.options.statName(name)
	return isKnown && (err != nil || info.ModTime().UnixNano() != sentTime)
}

// readLocal describes what has a name in the tree now, as it would be sent.
func (r *Result) readLocal(root *os.Root, name string) (tree.File, tree.Stat, error) {
	cursor := tree.NewCursor(root)
	defer cursor.Close()
	f, stat, err := cursor.Describe(name)
	if f.Type == tree.Absent && stat != (tree.Stat{}) {
		// Treat a socket or pipe as a directory, so that it is never replaced.
		f.Type = tree.Directory
	}
	sent := r.findSent(name)
	if err != nil || f.Type != tree.Regular || sent == nil {
		return f, stat, err
	}
	if runtime.GOOS == "windows" || ignoresModes(r.repositories, name) {
		f.IsExecutable = sent.IsExecutable
	}
	f.Flags = sent.Flags
	if f.Flags&isConverted != 0 {
		f.Digest, err = digestFile(root, &f)
	}
	return f, stat, err
}

// chooseNewestTime returns the latest modification time that a downloaded artifact may get. That
// time is before every edit that the job has not seen, so that a local make does not consider the
// artifact up to date.
func (r *Result) chooseNewestTime() time.Time {
	newest := time.Now()
	// The job may have built a file before it received the edit of that file's source.
	if r.hasEdits {
		newest = r.startedAt
	}
	keepBefore := func(edit time.Time) {
		newest = slices.MinFunc([]time.Time{newest, r.startedAt, edit.Add(-time.Millisecond)}, time.Time.Compare)
	}
	// A newer root directory means that a file was created or deleted in it.
	if top, err := os.Stat(r.dir); err == nil && top.ModTime().After(r.startedAt) {
		keepBefore(top.ModTime())
	}
	for i := range r.files {
		sent := &r.files[i]
		now, err := os.Lstat(filepath.Join(r.dir, filepath.FromSlash(sent.Name)))
		// A deletion shows in the modification time of the parent directory.
		if err != nil || sent.Type == tree.Absent {
			continue
		}
		hasOtherSize := sent.Type == tree.Regular && sent.Flags&isConverted == 0 && now.Size() != sent.Size
		if hasOtherSize || now.ModTime().UnixNano() != sent.Time {
			keepBefore(now.ModTime())
		}
	}
	return newest
}
