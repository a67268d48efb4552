package upload

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"

	"github.com/weirbuild/weir/cli/internal/worktree/gitexport"
	"github.com/weirbuild/weir/internal/git/gitcmd"
	"github.com/weirbuild/weir/internal/sys/osfile"
	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/proto/layers"
	"github.com/weirbuild/weir/proto/pb"
)

// A workspace is the directory that a worker keeps for the commands of one working tree (weir exec and
// weir shell). A tree has one workspace for each place: a combination of pool, image, user and platform.
//
// The client numbers the commands of each place 1, 2, 3 and so on. A workspace remembers the last number
// that it has run. So a gap tells the worker that the workspace has missed a command, and may lack what
// that command installed. The client skips a number on purpose to say the same, and takes a number back
// if its command never started.
//
// After a command, the client writes the command's changes into the user's tree: the write-back. The
// next request says how far that went, so that the worker knows which of its changes the user has.

// Workspace is the client's record of the workspaces that workers keep for a working tree. It is
// stored in the tree's own git directory, so that a new clone at the same path gets new workspaces.
type Workspace struct {
	HasShared bool // the current command ran in another job's workspace

	file, treeRoot string
	place          string // the current command's key in workspaceState.Places
}

type workspaceState struct {
	ID string `json:"id"`
	// Top is a digest of the tree's path. It detects a copied tree, which has a copy of this state.
	Top    string                 `json:"top"`
	Places map[string]*placeState `json:"places"` // one workspace for each pool, image, user and platform
	// FirstPool is the first pool that the tree used. Its keys in Places omit the pool's name, as
	// all keys did in release 0.4.0.
	FirstPool string `json:"first_pool,omitempty"`
	// IsExecutable holds the executable bits that commands have set on files, in repositories where
	// git, and perhaps the disk, would not keep them.
	IsExecutable map[string]bool `json:"executable,omitempty"`
	// Written lists the files that the next layers.Report may have to mention, newest first.
	Written []writtenFile `json:"written,omitempty"`
}

type placeState struct {
	Commands      uint64 `json:"commands"`        // the last number that was given out or skipped
	Worker        string `json:"worker"`          // where the last command ran
	WrittenBack   uint64 `json:"written_back"`    // the number of the last command that had a write-back without refusals
	WrittenBackNs int64  `json:"written_back_ns"` // the newest modification time that a write-back has given a file
	// LastAlone is the number of the latest command that ended without sharing another job's
	// workspace.
	LastAlone uint64 `json:"last_alone,omitempty"`
	// SpareID sets the spare workspace apart from those that DropSpare has given up; "": there were none.
	SpareID string `json:"spare_id,omitempty"`

	// Receipt lists the last command's changes that the write-back has refused, such as a link that leads out
	// of the tree. A conflict with the user's own edit is not a refusal. Receipt is nil if there were none.
	Receipt *layers.Receipt `json:"receipt,omitempty"`
}

func (s *workspaceState) findPlace(name string) *placeState {
	if s.Places == nil {
		s.Places = map[string]*placeState{}
	}
	if s.Places[name] == nil {
		s.Places[name] = &placeState{}
	}
	return s.Places[name]
}

// FindWorkspace returns the workspace of the working tree at treeRoot.
func FindWorkspace(treeRoot string) *Workspace {
	return &Workspace{file: filepath.Join(gitcmd.FindGitDir(treeRoot), "weir-workspace"), treeRoot: treeRoot}
}

// NewWorkspaceID returns a random pb.Workspace.Id.
func NewWorkspaceID() string {
	var id [16]byte
	rand.Read(id[:])
	return fmt.Sprintf("%x", id)
}

// BeginCommand gives the next command its number, and returns the part of its spec that names the
// workspace. pool must identify the pool across clusters. spec gives the image, user and
// platform. isAnother means that all earlier commands of the tree used other workspaces.
func (w *Workspace) BeginCommand(ctx context.Context, pool string, spec *pb.JobSpec) (request *pb.Workspace, isAnother bool, err error) {
	rootHash := fmt.Sprintf("%.8x", sha256.Sum256([]byte(w.treeRoot)))
	err = w.changeState(ctx, func(s *workspaceState) {
		if s.Top != rootHash {
			s.ID = NewWorkspaceID()
			s.Top = rootHash
			s.Places = nil
		}
		s.FirstPool = cmp.Or(s.FirstPool, pool)
		w.place = strings.TrimSpace(spec.GetSandbox().GetImage() + " " + spec.GetSandbox().GetUser() + " " + spec.GetPlatform())
		if pool != s.FirstPool {
			w.place += " in pool " + pool
		}
		p := s.findPlace(w.place)
		p.Commands++
		isAnother = p.Commands == 1 && len(s.Places) > 1
		request = &pb.Workspace{Id: s.ID, Command: p.Commands, LastWorker: p.Worker, WrittenBack: p.WrittenBack, WrittenBackNs: p.WrittenBackNs}
	})
	return request, isAnother, err
}

// spareSuffix turns the name of a place into that of its spare workspace.
const spareSuffix = " aside"

// DropSpare gives up the spare workspace of a command that has just begun, so that the next one checks its image's tag.
func (w *Workspace) DropSpare(ctx context.Context) error {
	return w.changeState(ctx, func(s *workspaceState) {
		if s.Places[w.place+spareSuffix] != nil {
			delete(s.Places, w.place+spareSuffix)
			s.findPlace(w.place).SpareID = NewWorkspaceID()
		}
	})
}

// MoveAside redirects a command that has just begun to a spare workspace, because the tree's main
// workspace is in use by a command whose settings differ. Otherwise the next command would follow it to a
// workspace that lacks what has since been installed in the main one.
func (w *Workspace) MoveAside(ctx context.Context, request *pb.Workspace) error {
	if err := w.UndoCommand(ctx, request); err != nil {
		return err
	}
	main := w.place
	w.place += spareSuffix
	return w.changeState(ctx, func(s *workspaceState) {
		id := s.ID + spareSuffix
		if p := s.Places[main]; p != nil {
			id += p.SpareID
		}
		p := s.findPlace(w.place)
		if p.Commands > 0 {
			// Skip a number. The gap tells the worker that the spare workspace has missed the
			// commands that ran in the main one.
			p.Commands++
		}
		p.Commands++
		request.Id = fmt.Sprintf("%.16x", sha256.Sum256([]byte(id)))
		request.Command = p.Commands
		request.LastWorker = p.Worker
		request.WrittenBack = p.WrittenBack
		request.WrittenBackNs = p.WrittenBackNs
	})
}

// UndoCommand takes back the number of a command that certainly has not started, unless another
// command has begun since.
func (w *Workspace) UndoCommand(ctx context.Context, request *pb.Workspace) error {
	return w.changeState(ctx, func(s *workspaceState) {
		p := s.findPlace(w.place)
		if p.Commands == request.Command {
			p.Commands--
		}
		if p.Commands == 0 {
			delete(s.Places, w.place)
		}
	})
}

// EndCommand records the worker on which a command ran, and its write-backs.
func (w *Workspace) EndCommand(ctx context.Context, request *pb.Workspace, worker string, end CommandEnd) error {
	return w.changeState(ctx, func(s *workspaceState) {
		p := s.findPlace(w.place)
		p.Worker = worker
		// A later command has ended while this one occupied its workspace, and did not share that workspace.
		// So it ran in a second one, and each of the two workspaces has missed a command.
		wasOvertaken := p.LastAlone > request.Command
		if !w.HasShared && request.FollowsEdits && wasOvertaken {
			// Skip a number, so that the next command warns of that, whichever workspace it gets.
			p.Commands++
		}
		if !w.HasShared {
			p.LastAlone = max(p.LastAlone, request.Command)
		}
		s.rememberCommand(p, end)
		if end.Last == nil {
			return
		}
		p.WrittenBackNs = end.Last.Newest.UnixNano()
		if !end.Last.IsPartial {
			p.WrittenBack = request.Command
		}
	})
}

// RememberModes saves the executable bits that a command has changed.
func (w *Workspace) RememberModes(ctx context.Context, isExecutable map[string]bool) error {
	if len(isExecutable) == 0 {
		return nil
	}
	return w.changeState(ctx, func(s *workspaceState) {
		if s.IsExecutable == nil {
			s.IsExecutable = map[string]bool{}
		}
		maps.Copy(s.IsExecutable, isExecutable)
	})
}

// applyModes sets the executable bits that RememberModes saved on files. It forgets a saved bit
// once the file has that mode anyway, or is gone.
func (w *Workspace) applyModes(ctx context.Context, files []tree.File, repositories []gitexport.Repository) {
	// Ignore the error: if the state cannot be written, no mode was saved in it.
	_ = w.changeState(ctx, func(s *workspaceState) {
		for name, isExecutable := range s.IsExecutable {
			f := tree.Find(files, name)
			hasOtherMode := f != nil && f.Type == tree.Regular && f.IsExecutable != isExecutable
			if hasOtherMode && gitexport.IgnoresModes(repositories, name) {
				f.IsExecutable = isExecutable
			} else {
				delete(s.IsExecutable, name)
			}
		}
	})
}

// changeState reads the state file, calls change, and stores the result, all under the file's lock.
func (w *Workspace) changeState(ctx context.Context, change func(*workspaceState)) error {
	unlock, err := osfile.Lock(ctx, w.file+"-lock", osfile.Exclusive, func() error { return nil })
	if err != nil {
		return err
	}
	defer unlock()
	var s workspaceState
	old, _ := os.ReadFile(w.file)
	if json.Unmarshal(old, &s) != nil { // the state is missing or corrupt, so the tree gets a new workspace
		s = workspaceState{}
	}
	change(&s)
	text, err := json.Marshal(s)
	if err != nil || string(text) == string(old) {
		return err
	}
	return osfile.ReplaceFile(w.file, text)
}
