package upload

import (
	"bytes"
	"context"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/weirbuild/weir/cli/internal/worktree/gitexport"
	"github.com/weirbuild/weir/internal/git/gitcmd"
	"github.com/weirbuild/weir/internal/tree"
)

// sendAsCommitted makes the stack send files with the line endings and modes that git would commit.
func (s *stack) sendAsCommitted(all []gitexport.Repository) {
	s.repositories = all
	for _, r := range all {
		// Converted files have different content, so keep their upload state in a separate file.
		if r.ConvertsLineEnds {
			s.file += "-lf"
			break
		}
	}
}

// applyIndexModes takes the executable bits of tracked files from git's index, in repositories
// where git ignores the modes on disk. A mode that a remote command has set overrides both.
func (s *stack) applyIndexModes(ctx context.Context, files []tree.File) error {
	if !slices.ContainsFunc(s.repositories, func(r gitexport.Repository) bool { return r.IgnoresModes }) {
		return nil
	}
	for _, r := range s.repositories {
		if !r.IgnoresModes {
			continue
		}
		err := r.WalkIndex(ctx, func(mode, name string) {
			if f := tree.Find(files, name); f != nil && f.Type == tree.Regular {
				f.IsExecutable = mode == "100755"
			}
		})
		if err != nil {
			return err
		}
	}
	FindWorkspace(s.dir).applyModes(ctx, files, s.repositories)
	return nil
}

// convertLineEnds marks the files whose CRLF line endings git would commit as LF, and sets their
// sizes to the converted sizes.
func (s *stack) convertLineEnds(ctx context.Context, files []*tree.File) error {
	// maxNamed keeps the command line short. With more files, git gets no names and reads all
	// files.
	const maxNamed = 100
	for i := range s.repositories {
		r := &s.repositories[i]
		if !r.ConvertsLineEnds {
			continue
		}
		byName := map[string]*tree.File{}
		for _, f := range files {
			if gitexport.FindRepository(s.repositories, f.Name) == r {
				byName[f.Name[len(r.Prefix):]] = f
			}
		}
		args := []string{"--literal-pathspecs", "ls-files", "-z", "--eol", "--cached", "--others", "--exclude-standard", "--"}
		if len(byName) == 0 {
			continue
		} else if len(byName) <= maxNamed {
			args = slices.AppendSeq(args, maps.Keys(byName))
		}
		out, err := gitcmd.Run(ctx, r.Dir, nil, args...)
		if err != nil {
			return err
		}
		for line := range strings.SplitSeq(out, "\x00") {
			if about, name, _ := strings.Cut(line, "\t"); byName[name] != nil && isCommittedWithLF(strings.Fields(about)) {
				if err := markConverted(s.root, byName[name]); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

// isCommittedWithLF reports whether a file has CRLF on disk that should be sent as LF, given its
// fields from git ls-files --eol. A file with eol=crlf keeps CRLF on every system.
func isCommittedWithLF(about []string) bool {
	has := func(words ...string) bool {
		return slices.ContainsFunc(words, func(word string) bool { return slices.Contains(about, word) })
	}
	hasCRLF := has("w/crlf", "w/mixed")
	keepsCRLF := has("attr/-text", "eol=crlf") || (has("i/crlf", "i/mixed") && !has("attr/text"))
	return hasCRLF && !keepsCRLF
}

func markConverted(root *os.Root, f *tree.File) error {
	text, err := readConverted(root, f.Name)
	f.Flags |= IsConverted
	f.Size = int64(len(text))
	return err
}

func toLF(text []byte) []byte { return bytes.ReplaceAll(text, []byte("\r\n"), []byte("\n")) }

// ToCRLF gives a text the line endings that a file with IsConverted has on disk.
func ToCRLF(text []byte) []byte { return bytes.ReplaceAll(toLF(text), []byte("\n"), []byte("\r\n")) }
