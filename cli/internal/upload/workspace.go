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

	"github.com/weirbuild/weir/internal/fsutil"
	"github.com/weirbuild/weir/internal/gitcmd"
	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/proto/layers"
	"github.com/weirbuild/weir/proto/pb"
)

// Workspace is what a working tree knows of its workspaces. It is a file in the tree's own git directory, so that a
// new clone in the same place gets new workspaces.
type Workspace struct {
	HasShared bool // the command that has begun has run in another's workspace

	file, top string
	place     string // of the command that has begun: its pool, image and user
}

type workspaceState struct {
	ID     string                 `json:"id"`
	Top    string                 `json:"top"`    // a digest of the tree's path: a copy of the tree has the same file
	Places map[string]*placeState `json:"places"` // each pool, image and user has a workspace of its own
	// FirstPool is the pool whose places do not have it in their names. Those of release 0.4.0 never do.
	FirstPool string `json:"first_pool,omitempty"`
	// IsExecutable has the modes that commands have given to files, where neither git nor perhaps the disk would keep them.
	IsExecutable map[string]bool `json:"executable,omitempty"`
	// Written has the files for the next report, the latest first.
	Written []writtenFile `json:"written,omitempty"`
}

type placeState struct {
	Commands      uint64 `json:"commands"`
	Worker        string `json:"worker"`
	WrittenBack   uint64 `json:"written_back"`
	WrittenBackNs int64  `json:"written_back_ns"`
	LastAlone     uint64 `json:"last_alone,omitempty"` // the latest command that has ended without sharing another's workspace

	Receipt *layers.Receipt `json:"receipt,omitempty"` // of the last command, if the tree has refused some of its changes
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

// FindWorkspace returns the workspace of the working tree at top.
func FindWorkspace(top string) *Workspace {
	return &Workspace{file: filepath.Join(gitcmd.FindGitDir(top), "weir-workspace"), top: top}
}

// NewWorkspaceID returns a random pb.Workspace.Id.
func NewWorkspaceID() string {
	var id [16]byte
	rand.Read(id[:])
	return fmt.Sprintf("%x", id)
}

// BeginCommand counts a command, and returns the part of its spec that names the workspace. pool tells the pool from
// all others, and container is nil for the host. isAnother means that the tree's earlier commands all had other workspaces.
func (w *Workspace) BeginCommand(ctx context.Context, pool string, container *pb.SandboxJob) (request *pb.Workspace, isAnother bool, err error) {
	top := fmt.Sprintf("%.8x", sha256.Sum256([]byte(w.top)))
	err = w.changeState(ctx, func(s *workspaceState) {
		if s.Top != top {
			s.ID, s.Top, s.Places = NewWorkspaceID(), top, nil
		}
		s.FirstPool = cmp.Or(s.FirstPool, pool)
		w.place = strings.TrimSpace(container.GetImage() + " " + container.GetUser())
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

// MoveAside gives a command that has just begun a workspace for those which cannot share the tree's own. Otherwise the
// next command would follow it to one that lacks what has been installed in the other since.
func (w *Workspace) MoveAside(ctx context.Context, request *pb.Workspace) error {
	if err := w.UndoCommand(ctx, request); err != nil {
		return err
	}
	w.place += " aside"
	return w.changeState(ctx, func(s *workspaceState) {
		p := s.findPlace(w.place)
		if p.Commands > 0 {
			p.Commands++ // the gap tells the worker that this workspace has missed what has run in the other
		}
		p.Commands++
		request.Id = fmt.Sprintf("%.16x", sha256.Sum256([]byte(s.ID+" aside")))
		request.Command, request.LastWorker, request.WrittenBack, request.WrittenBackNs = p.Commands, p.Worker, p.WrittenBack, p.WrittenBackNs
	})
}

// UndoCommand forgets a command that has certainly not started, unless another has followed it.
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

// EndCommand notes where a command has run. applied is nil unless its changes were written back at its end.
func (w *Workspace) EndCommand(ctx context.Context, request *pb.Workspace, worker string, sent *Result, applied *Applied) error {
	return w.changeState(ctx, func(s *workspaceState) {
		p := s.findPlace(w.place)
		p.Worker = worker
		if !w.HasShared && request.FollowsEdits && p.LastAlone > request.Command {
			p.Commands++ // another workspace was used meanwhile; the gap makes the next command say so, whichever it gets
		}
		if !w.HasShared {
			p.LastAlone = max(p.LastAlone, request.Command)
		}
		s.rememberCommand(p, sent, applied)
		if applied == nil {
			return
		}
		p.WrittenBackNs = applied.newest.UnixNano()
		if !applied.isPartial {
			p.WrittenBack = request.Command
		}
	})
}

// rememberModes notes which files a command has made executable, and which not.
func (w *Workspace) rememberModes(ctx context.Context, isExecutable map[string]bool) error {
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

// applyModes gives files the modes of rememberModes. It forgets a mode once the file has it anyway, or is gone.
func (w *Workspace) applyModes(ctx context.Context, files []tree.File, repositories []repository) {
	// Where the state cannot be written, no mode was remembered.
	_ = w.changeState(ctx, func(s *workspaceState) {
		for name, isExecutable := range s.IsExecutable {
			if f := tree.Find(files, name); f != nil && f.Type == tree.Regular && f.IsExecutable != isExecutable && ignoresModes(repositories, name) {
				f.IsExecutable = isExecutable
			} else {
				delete(s.IsExecutable, name)
			}
		}
	})
}

func (w *Workspace) changeState(ctx context.Context, change func(*workspaceState)) error {
	unlock, err := fsutil.Lock(ctx, w.file+"-lock", fsutil.Exclusive, func() error { return nil })
	if err != nil {
		return err
	}
	defer unlock()
	var s workspaceState
	old, _ := os.ReadFile(w.file)
	if json.Unmarshal(old, &s) != nil { // the tree then gets a new workspace
		s = workspaceState{}
	}
	change(&s)
	text, err := json.Marshal(s)
	if err != nil || string(text) == string(old) {
		return err
	}
	return fsutil.ReplaceFile(w.file, text)
}
