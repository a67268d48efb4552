//go:build linux

package treetest

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"maps"
	"math/rand/v2"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/weirbuild/weir/cli/internal/worktree/upload"
	"github.com/weirbuild/weir/cli/internal/worktree/writeback"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/layers"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/testsupport/workspacetest"
)

var (
	firstSeed = flag.Uint64("seed", 1, "the seed of the first history")
	histories = flag.Int("histories", 12, "how many histories to play")
	commands  = flag.Int("commands", 50, "how many commands a history has")
)

// rareSeeds lists seeds that reach rare cases. They run in addition to the usual seeds. If the
// steps change, these seeds no longer produce the cases described here.
var rareSeeds = []uint64{
	// A generator's changes are undone, and a command then gives the generator's input a very old
	// time.
	1798353512013,
	// The user deletes an ignored output, and the output's .gitignore begins to ignore itself.
	1798353462018,
	// The user deletes an ignored output, and its rule moves into a .gitignore that only the user
	// has.
	1798353512017,
	// A command stops ignoring an output that the user still has, and the user then deletes the
	// output.
	1798353564009,
}

func listSeeds() (seeds []uint64) {
	for i := range *histories {
		seeds = append(seeds, *firstSeed+uint64(i))
	}
	if *firstSeed == 1 {
		seeds = append(seeds, rareSeeds...)
	}
	return seeds
}

func TestHistories(t *testing.T) {
	t.Parallel()
	var mu sync.Mutex
	totals := map[string]int{}
	t.Cleanup(func() { t.Log(totals) })
	seeds := listSeeds()
	for _, seed := range seeds[:testenv.Shrink(t, len(seeds), 1)] {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			h := newHistory(t, seed)
			for range testenv.Shrink(t, *commands, 15) {
				for range h.random.IntN(3) {
					h.playUsersStep()
				}
				h.playCommand()
			}
			mu.Lock()
			defer mu.Unlock()
			for what, count := range h.counts {
				totals[what] += count
			}
		})
	}
}

// TestMain keeps the user's settings away from git, and gives all commits the same author and date.
func TestMain(m *testing.M) {
	home, err := os.MkdirTemp("/dev/shm", "weir-treetest-")
	if err != nil {
		home, err = os.MkdirTemp("", "weir-treetest-")
	}
	variables := map[string]string{"HOME": home, "XDG_CONFIG_HOME": home, "XDG_CACHE_HOME": home, "GIT_CONFIG_NOSYSTEM": "1"}
	for _, role := range []string{"GIT_AUTHOR_", "GIT_COMMITTER_"} {
		variables[role+"NAME"], variables[role+"EMAIL"], variables[role+"DATE"] = "a", "a@localhost", "1100000000 +0000"
	}
	for name, value := range variables {
		err = errors.Join(err, os.Setenv(name, value))
	}
	if err != nil {
		log.Fatal(err)
	}
	defer func() { _ = os.RemoveAll(home) }()
	m.Run()
}

// makeScratchDir returns a temporary directory. It prefers /dev/shm, where syncing files takes no
// time.
func makeScratchDir(t *testing.T) string {
	dir, err := os.MkdirTemp("/dev/shm", "weir-treetest-")
	if err != nil {
		return t.TempDir()
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	return dir
}

// history is a random sequence of steps on a working tree and its workspace, with a model of the
// expected files.
type history struct {
	t      *testing.T
	random *rand.Rand
	steps  []string
	actor  string // prefix for logged steps that says who makes them
	counts map[string]int

	hasExisted map[string]bool // the names that any command has found or left
	isHidden   map[string]bool // the ignored outputs that the user has had, and their ignored parent directories

	top       string
	store     *memoryStore
	workspace *workspacetest.Workspace
	job       uint64

	now, commandAt, lastCommandAt int64 // times on the user's simulated clock
	contents                      int
	user                          files // the user's tree
	cameBack                      files // the last version of each file that a write-back has written
	isTracked                     map[string]bool
	// copies holds the command's versions of files that were replaced because the user saved the
	// same files.
	copies            files
	earlierWorkspaces []files // earlier contents of the workspace, with their ignore rules
	includes          bool    // commands run with --include for includedName
	model
}

func newHistory(t *testing.T, seed uint64) *history {
	dir := makeScratchDir(t)
	h := &history{
		t: t, random: rand.New(rand.NewPCG(seed, 0)), counts: map[string]int{}, hasExisted: map[string]bool{}, isHidden: map[string]bool{},
		top: filepath.Join(dir, "app"), store: &memoryStore{}, workspace: &workspacetest.Workspace{Dir: dir},
		now:  time.Date(2020, time.January, 1, 0, 0, 0, 0, time.UTC).UnixNano(),
		user: files{}, cameBack: files{}, isTracked: map[string]bool{}, model: model{refused: files{}},
	}
	h.must(os.Mkdir(h.top, 0o755))
	h.runGit("init", "--quiet", "--template=")
	h.must(os.Mkdir(filepath.Join(h.top, ".git", "info"), 0o755))
	h.must(os.WriteFile(filepath.Join(h.top, ".git", "info", "exclude"), []byte("/"+includedName+"\n"), 0o644))
	e := &editor{history: h, top: h.top, files: h.user}
	for _, name := range []string{includedName, "x.c", "x.y", "a/x.c", "a/y.s", "b/y.y"} {
		e.writeFile(name, h.newContent(), h.advanceClock())
	}
	e.writeFile(".gitignore", usualRules, h.advanceClock())
	return h
}

func (h *history) noteStep(format string, args ...any) {
	h.steps = append(h.steps, h.actor+fmt.Sprintf(format, args...))
}

func (h *history) failf(format string, args ...any) {
	h.t.Helper()
	h.t.Fatalf("%s\nafter:\n%s", fmt.Sprintf(format, args...), strings.Join(h.steps, "\n"))
}

func (h *history) must(err error) {
	if err != nil {
		h.t.Helper()
		h.failf("%v", err)
	}
}

func (h *history) runGit(args ...string) {
	if out, err := exec.Command("git", append([]string{"-C", h.top}, args...)...).CombinedOutput(); err != nil {
		h.failf("git %s: %v: %s", args[0], err, out)
	}
}

func (h *history) readFiles(dir string) files {
	all, err := readFiles(dir)
	h.must(err)
	return all
}

// command is one run of weir exec.
type command struct {
	result  *writeback.Baseline
	state   *upload.Workspace
	request *pb.Workspace
	at      int64

	followsEdits bool
	awaitLimits  func() (bundle.Limits, error) // called at each listing of the user's tree; may be nil

	sent, found, left files
	realBefore        files // the real workspace at the start of the command
}

func (h *history) playCommand() {
	h.counts["commands"]++
	h.job++
	h.includes = h.includes != (h.random.IntN(10) == 0)
	h.noteStep("weir exec, with --include: %v", h.includes)
	h.actor = "    "
	c := &command{at: h.advanceClock(), sent: h.user.selectSources(h.isTracked)}
	h.commandAt = c.at
	if h.includes {
		c.sent[includedName] = h.user[includedName]
	}
	said := h.beginCommand(c)
	real := h.readFiles(h.workspace.Checkout())
	c.realBefore = real
	c.found = h.expectFiles(c.sent, said, real)
	h.compareFiles(real, c.found)
	h.runCommand(c, real)
	h.endCommand(c)
	h.lastCommandAt = c.at
	h.actor = ""
}

// beginCommand does what the client and the worker do before a command runs.
func (h *history) beginCommand(c *command) notes {
	ctx := h.t.Context()
	options := upload.Options{Dir: h.top, WithGit: true, WithReport: true, AsCommitted: true, EmptyDirs: true}
	options.AwaitLimits = c.awaitLimits
	if h.includes {
		options.Include = []string{includedName}
	}
	result, err := upload.Send(ctx, h.store, options)
	h.must(err)
	c.result = writeback.NewBaseline(result)
	c.state = upload.FindWorkspace(h.top)
	c.request, _, err = c.state.BeginCommand(ctx, "pool", nil)
	h.must(err)
	c.request.FollowsEdits = c.followsEdits
	sent, err := h.store.openLayers(ctx, c.result.Layers)
	h.must(err)
	said, err := h.workspace.Begin(ctx, sent, c.request)
	h.must(err)
	for _, line := range said {
		h.noteStep("weir: %s", line)
	}
	return said
}

func (h *history) runCommand(c *command, real files) {
	c.left = maps.Clone(c.found)
	e := &editor{history: h, top: h.workspace.Checkout(), files: c.left, isCommand: true, sent: c.sent}
	switch n := h.random.IntN(20); {
	case n < 9:
		e.playCommandsStep()
		real = h.readFiles(e.top)
	case n < 10 && h.includes:
		h.noteStep("edit %s", includedName)
		e.writeFile(includedName, h.newContent(), h.advanceClock())
	}
	if h.random.IntN(3) > 0 {
		e.playMake(real)
	}
}

// endCommand writes the command's changes back to the user's tree, unless the command counts as
// stopped, and updates the model.
func (h *history) endCommand(c *command) {
	ctx := h.t.Context()
	scratch, err := os.Create(filepath.Join(h.workspace.Dir, "changes"))
	h.must(err)
	defer scratch.Close()
	packed, err := h.workspace.End(ctx, h.job, c.request, scratch)
	h.must(err)
	changes := h.listChanges(c.sent, c.found, c.left)
	h.model = model{local: c.left, shared: maps.Clone(c.sent), refused: h.refused}
	if h.random.IntN(12) == 0 {
		h.noteStep("Ctrl-C")
		h.noteUndone(changes, h.workspace.HasChangedFiles())
		h.blurTouches(c)
		h.must(c.state.EndCommand(ctx, c.request, "worker", c.result.DescribeEnd(nil)))
		return
	}
	h.editMeanwhile(c)
	applied := &writeback.Applied{}
	if packed != nil {
		reader, err := bundle.NewReader(packed.Manifest, packed.ReadPiece)
		h.must(err)
		applied, err = c.result.WriteBack(ctx, h.job, reader, writeback.NewestTime{Time: time.Unix(0, c.at)})
		h.must(err)
		h.must(c.state.EndCommand(ctx, c.request, "worker", c.result.DescribeEnd(applied)))
		h.must(os.RemoveAll(applied.BackupDir))
		h.counts["write-backs"]++
	}
	for _, s := range applied.Skipped {
		h.noteStep("weir: skipped %s: %s", s.Name, s.Reason)
	}
	after := h.readFiles(h.top)
	for _, s := range applied.Skipped {
		// The user edited the file meanwhile, so the user's version takes the place of the
		// command's.
		if strings.Contains(s.Reason, "meanwhile") && after[s.Name].isFile() {
			h.shared.addWithDirs(s.Name, node{kind: tree.Regular})
		}
	}
	h.releaseUnignored(applied, c.left, after)
	refused := h.checkWriteBack(applied, changes, c.sent, c.left, after)
	for name := range changes {
		hadItAlready := c.left[name].isFile() && h.user[name].hasSameContent(c.left[name])
		// The user already had the same file, but git ignored it until this command.
		if hadItAlready && !h.shared[name].isFile() && !slices.Contains(refused, name) {
			h.shared.addWithDirs(name, node{kind: c.left[name].kind})
		}
	}
	h.checkNothingIsLost(c, applied, after)
	h.checkEmptyDirs(c, applied, after)
	h.checkOrder(c, after)
	for _, dir := range applied.MadeDirs {
		h.shared.addWithDirs(dir, after[dir])
	}
	h.noteTouches(c, after)
	h.noteWriteBack(c, slices.Concat(applied.Made, applied.Changed), applied.Deleted, refused, after)
}

// editMeanwhile sometimes edits a local file after it was uploaded for c. The user's version must
// win.
func (h *history) editMeanwhile(c *command) {
	e := &editor{history: h, top: h.top, files: h.user}
	name := e.pickExisting(tree.Regular)
	if h.random.IntN(10) == 0 && c.sent[name].kind == tree.Regular && c.left[name].kind == tree.Regular {
		h.noteStep("meanwhile, the user edits %s", name)
		e.writeFile(name, h.newContent(), h.advanceClock())
	}
}

func (h *history) noteUndone(changes map[string]bool, hasChanges bool) {
	h.undone = changes
	h.mustRenew = hasChanges
	for name := range changes {
		h.hasChanged = h.hasChanged || path.Base(name) == ".gitignore"
		delete(h.refused, name)
	}
}

// blurTouches marks the times of the files that a stopped command touched as uncertain. The new
// times may stay in the workspace, or be undone with the command's other changes.
func (h *history) blurTouches(c *command) {
	for name, n := range h.local {
		n.isVague = n.isVague || c.hasTouched(name)
		h.local[name] = n
	}
}

func (c *command) hasTouched(name string) bool {
	return c.left[name].hasSameContent(c.found[name]) && c.left[name].time != c.found[name].time
}

func (h *history) noteTouches(c *command, after files) {
	for name, n := range h.local {
		if !c.hasTouched(name) || !c.sent[name].hasSameContent(n) || !after[name].hasSameContent(n) {
			continue
		}
		h.counts["touches"]++
		h.shared[name] = after[name]
		if h.cameBack[name].isFile() {
			h.cameBack[name] = after[name]
		}
		n.isVague = n.isVague || !isNear(n.time, after[name].time)
		h.local[name] = n
	}
}

func (h *history) noteWriteBack(c *command, written, deleted, refused []string, after files) {
	for _, name := range deleted {
		delete(h.shared, name)
	}
	for _, name := range written {
		h.shared.addWithDirs(name, after[name])
		h.cameBack[name] = after[name]
		delete(h.refused, name)
		n := h.local[name]
		n.isVague = n.isVague || !isNear(n.time, after[name].time)
		h.local[name] = n
	}
	for _, name := range refused {
		h.counts["refused changes"]++
		h.refused[name] = c.sent[name]
	}
	h.lastRefused = refused
	maps.DeleteFunc(h.refused, func(name string, _ node) bool { return !h.local[name].isFile() })
	h.user = after
}

// memoryStore keeps layers by their digests.
type memoryStore struct {
	readers sync.Map
}

func (s *memoryStore) Put(ctx context.Context, packed *bundle.Packed, _ func(int64, int64)) (err error) {
	pieces := make([][]byte, len(packed.Manifest.Pieces))
	for i := range pieces {
		if pieces[i], err = packed.ReadPiece(ctx, i); err != nil {
			return err
		}
	}
	reader, err := bundle.NewReader(packed.Manifest, func(_ context.Context, i int) ([]byte, error) { return slices.Clone(pieces[i]), nil })
	s.readers.Store(bundle.Digest(packed.Manifest), reader)
	return err
}

func (s *memoryStore) Renew(_ context.Context, m *pb.Manifest) (bool, error) {
	_, isThere := s.readers.Load(bundle.Digest(m))
	return isThere, nil
}

func (s *memoryStore) openLayers(ctx context.Context, spec *pb.UploadLayers) (*layers.Tree, error) {
	var readers []*bundle.Reader
	for _, digest := range slices.Concat(spec.Files, spec.Git) {
		reader, isThere := s.readers.Load(digest)
		if !isThere {
			return nil, errors.New("a layer was never sent")
		}
		readers = append(readers, reader.(*bundle.Reader))
	}
	return layers.Open(ctx, spec, readers, bundle.Limits{})
}
