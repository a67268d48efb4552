package upload

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/weirbuild/weir/internal/fsutil"
	"github.com/weirbuild/weir/proto/pb"
)

// Workspace is what a working tree knows of its workspace. It is a file in the tree's own git directory, so that a
// new clone in the same place gets a new workspace.
type Workspace struct{ file, top string }

type workspaceState struct {
	ID            string `json:"id"`
	Top           string `json:"top"` // a digest of the tree's path: a copy of the tree has the same file
	Commands      uint64 `json:"commands"`
	Worker        string `json:"worker"`
	WrittenBack   uint64 `json:"written_back"`
	WrittenBackNs int64  `json:"written_back_ns"`
}

// FindWorkspace returns the workspace of the working tree at top.
func FindWorkspace(top string) *Workspace {
	gitDir := filepath.Join(top, ".git")
	if link, err := os.ReadFile(gitDir); err == nil { // a submodule, or one of several working trees
		if gitDir = strings.TrimSpace(strings.TrimPrefix(string(link), "gitdir:")); !filepath.IsAbs(gitDir) {
			gitDir = filepath.Join(top, gitDir)
		}
	}
	return &Workspace{file: filepath.Join(gitDir, "weir-workspace"), top: top}
}

// NewWorkspaceID returns a random pb.Workspace.Id.
func NewWorkspaceID() string {
	var id [16]byte
	rand.Read(id[:])
	return fmt.Sprintf("%x", id)
}

// BeginCommand counts a command, and returns the part of its spec that names the workspace.
func (w *Workspace) BeginCommand(ctx context.Context) (request *pb.Workspace, err error) {
	err = w.changeState(ctx, func(s *workspaceState) {
		if top := fmt.Sprintf("%.8x", sha256.Sum256([]byte(w.top))); s.Top != top {
			*s = workspaceState{ID: NewWorkspaceID(), Top: top}
		}
		s.Commands++
		request = &pb.Workspace{Id: s.ID, Command: s.Commands, LastWorker: s.Worker, WrittenBack: s.WrittenBack, WrittenBackNs: s.WrittenBackNs}
	})
	return request, err
}

// UndoCommand forgets a command that has certainly not started, unless another has followed it.
func (w *Workspace) UndoCommand(ctx context.Context, request *pb.Workspace) error {
	return w.changeState(ctx, func(s *workspaceState) {
		if s.Commands == request.Command {
			s.Commands--
		}
	})
}

// EndCommand notes where a command has run. applied is nil unless its changes were written back.
func (w *Workspace) EndCommand(ctx context.Context, request *pb.Workspace, worker string, applied *Applied) error {
	return w.changeState(ctx, func(s *workspaceState) {
		if s.Worker = worker; applied != nil {
			if s.WrittenBackNs = applied.newest.UnixNano(); !applied.isPartial {
				s.WrittenBack = request.Command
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
