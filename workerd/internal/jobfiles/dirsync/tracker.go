package dirsync

import (
	"context"
	"os"

	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/internal/jobfiles/filetimes"
)

// Tracker follows a kept directory while its job runs, from Update.BeginJob until EndJob.
type Tracker struct {
	*Record // the same as the Update's
	request *pb.Workspace

	// These two fields are for the workspace of a CI job.
	HasSecrets bool         // its commands have secrets
	EndedStep  *StepChanges // set by EndLastCommand

	startedAt     int64
	gitSettings   map[string][]byte      // see isKeptAsSent; the job's own versions never reach the user
	tracksReads   bool                   // prepare is due, and access times show what it reads
	hasEdits      bool                   // see ApplyEdit
	editedAt      map[string]editTime    // the last edit of each name that edits have changed
	lateEdits     map[string]bool        // the names that get the flag editedInCommand
	conflicts     map[string]bool        // names where the job's change has blocked the user's edit
	lastRules     *gitView               // the ignore rules at the last scan; nil: the job follows no edits
	hadOtherHead  bool                   // HEAD had moved at the last scan
	isGitBehind   bool                   // the user's last change of .git was refused
	offered       *Changes               // changes that the client has fetched at a prompt, and not yet answered
	declined      map[string]version     // the changes that the user's tree has not taken at the last prompt
	declinedLinks map[string]tree.Digest // the links that it has not taken at any prompt

	// hasOutdatedStash means that the user has stashed too, or moved HEAD, since the job made its stash.
	// A pop would then bring back edits that the user has put aside, perhaps on another branch.
	hasOutdatedStash bool

	isCached func(name string) bool // see SkipCaches; may be nil

	gitAside []*gitDifference // the commands' index and refs, while the directory has the user's

	commands      []*Command               // the running commands that take edits
	busyCount     int                      // the highest Command.busyOrder so far
	authorsByName map[string]changeAuthors // who may have changed each name; nil: the job follows no edits
}

// StartedAt returns the file system's time after BeginJob. No file that the job writes is older.
func (t *Tracker) StartedAt() int64 { return t.startedAt }

// beginFollowing prepares for edits, and for other commands. files are the directory's sources.
func (t *Tracker) beginFollowing(root *os.Root, files []tree.File) {
	t.authorsByName = map[string]changeAuthors{}
	t.lastRules = t.openView(readFromDisk(root)).freezeRules(files)
}

// recordStart notes how the files of a kept directory are, so that EndJob can find the job's changes.
func (t *Tracker) recordStart(ctx context.Context, root *os.Root, clockDir string, isReowned bool) error {
	t.gitSettings = map[string][]byte{}
	t.editedAt = map[string]editTime{}
	t.lateEdits = map[string]bool{}
	t.conflicts = map[string]bool{}
	t.declinedLinks = map[string]tree.Digest{}
	disk := tree.NewCursor(root)
	defer disk.Close()
	if t.request.FollowsEdits {
		t.beginFollowing(root, t.files)
	}
	for _, prefix := range listRepositories(t.files) {
		// record these files as empty unless they were sent, since the job may create them
		t.gitSettings[prefix+".git/config"] = nil
		t.gitSettings[prefix+".git/info/exclude"] = nil
	}
	for i := range t.files {
		f := &t.files[i]
		if isKeptAsSent(f.Name) {
			t.gitSettings[f.Name], _ = readFromDisk(root)(f.Name) // ignore errors: the name may be a directory
		}
		isKnown := f.OnDisk != tree.Attributes{} && (f.Stamp != 0 || f.Type == tree.Directory)
		if isKnown && !isReowned {
			continue
		}
		stat, err := disk.Stat(f.Name)
		if err != nil && !tree.IsGone(err) {
			return err
		}
		f.OnDisk = stat.Attributes()
		if f.Type != tree.Directory { // a directory's stamp has a special meaning; see tree.Scan
			f.Stamp = stat.Stamp()
		}
	}
	if t.tracksReads { // The worker itself has just read some sources, such as .gitignore.
		if _, err := t.markSourcesUnread(root); err != nil {
			return err
		}
	}
	now, err := filetimes.Now(clockDir)
	if err == nil {
		// wait for the clock's next tick, so that every write by the job gets a later time
		t.startedAt, err = filetimes.AwaitTime(ctx, clockDir, now+1)
	}
	return err
}
