package upload

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"

	"github.com/weirbuild/weir/internal/gitcmd"
	"github.com/weirbuild/weir/internal/tree"
)

// repository is a git repository in the working tree: the main one, a submodule or a nested one. It
// holds the git settings that make files on disk differ from committed files.
type repository struct {
	dir              string
	prefix           string // the repository's path in the tree, with a trailing slash; "" for the root
	convertsLineEnds bool   // core.autocrlf
	ignoresModes     bool   // core.fileMode=false, or Windows
	ignoresCase      bool   // core.ignoreCase
	hasExcludesFile  bool   // core.excludesFile
	promisor         string // in a partial clone, the remote that has the missing objects

	filters []string // names of the filters that git runs when it checks a file out
	origins []string // the URLs of origin, cleaned by removeLogin
}

const settingsPattern = `^core\.(autocrlf|filemode|ignorecase|excludesfile)$|^filter\..+\.(smudge|process)$|^remote\.(origin\.url|.+\.promisor)$`

func readRepositories(ctx context.Context, top string, names []string) (all []repository, err error) {
	for _, name := range names {
		r := repository{dir: filepath.Join(top, filepath.FromSlash(name)), prefix: strings.TrimPrefix(name+"/", "/")}
		// Ignore the error: git config fails if none of the settings is set.
		out, _ := runGit(ctx, r.dir, nil, "config", "--null", "--type=bool-or-str", "--get-regexp", settingsPattern)
		for entry := range strings.SplitSeq(out, "\x00") {
			key, value, _ := strings.Cut(entry, "\n")
			if strings.HasPrefix(key, "filter.") {
				r.filters = append(r.filters, key[len("filter."):strings.LastIndex(key, ".")])
			}
			if strings.HasSuffix(key, ".promisor") && value == "true" {
				r.promisor = strings.TrimSuffix(strings.TrimPrefix(key, "remote."), ".promisor")
			}
			switch key {
			case "remote.origin.url":
				if address := removeLogin(value); address != "" {
					r.origins = append(r.origins, address)
				}
			case "core.excludesfile":
				r.hasExcludesFile = true
			case "core.autocrlf":
				r.convertsLineEnds = value != "false"
			case "core.filemode":
				r.ignoresModes = value == "false"
			case "core.ignorecase":
				r.ignoresCase = value == "true"
			}
		}
		r.filters = slices.Compact(r.filters)
		r.ignoresModes = r.ignoresModes || runtime.GOOS == "windows"
		all = append(all, r)
	}
	return all, ctx.Err()
}

// DescribeSettings names the settings that make the files in a repository differ from those of a commit, or returns "".
func DescribeSettings(ctx context.Context, dir string) string {
	var names []string
	if all, err := readRepositories(ctx, dir, []string{""}); err == nil {
		if all[0].convertsLineEnds {
			names = append(names, "core.autocrlf (line ends are CRLF)")
		}
		if all[0].ignoresModes {
			names = append(names, "core.fileMode=false (scripts may not be executable)")
		}
	}
	return strings.Join(names, " and ")
}

// formatSettings returns lines for the section [core] that make git in a job treat files as the
// user's git does.
func (r *repository) formatSettings() (lines string) {
	if r.convertsLineEnds {
		lines += "\tautocrlf = input\n"
	}
	if r.ignoresModes {
		lines += "\tfilemode = false\n"
	}
	if r.ignoresCase {
		lines += "\tignorecase = true\n"
	}
	return lines
}

// walkIndex calls visit for each entry of git's index, with its name in the tree.
func (r *repository) walkIndex(ctx context.Context, visit func(mode, name string)) error {
	out, err := runGit(ctx, r.dir, nil, "ls-files", "-z", "--stage")
	for line := range strings.SplitSeq(out, "\x00") {
		if about, name, ok := strings.Cut(line, "\t"); ok {
			mode, _, _ := strings.Cut(about, " ")
			visit(mode, r.prefix+name)
		}
	}
	return err
}

// IsRepositoryTop reports whether a directory is the top of a working tree that git can use.
func IsRepositoryTop(ctx context.Context, dir string) bool {
	// Ignore the error: git rev-parse fails outside a working tree.
	out, _ := runGit(ctx, dir, nil, "rev-parse", "--is-inside-work-tree", "--show-prefix")
	return out == "true\n\n"
}

// findRepository returns the innermost repository that contains name, or nil.
func findRepository(all []repository, name string) *repository {
	for i := len(all) - 1; i >= 0; i-- {
		if strings.HasPrefix(name, all[i].prefix) {
			return &all[i]
		}
	}
	return nil
}

// sendAsCommitted makes the stack send files with the line endings and modes that git would commit.
func (s *stack) sendAsCommitted(all []repository) {
	s.repositories = all
	for _, r := range all {
		// Converted files have different content, so keep their upload state in a separate file.
		if r.convertsLineEnds {
			s.file += "-lf"
			break
		}
	}
}

// ignoresModes reports whether git ignores the on-disk mode of the named file.
func ignoresModes(all []repository, name string) bool {
	r := findRepository(all, name)
	return r != nil && r.ignoresModes
}

// applyIndexModes takes the executable bits of tracked files from git's index, in repositories
// where git ignores the modes on disk. A mode that a remote command has set overrides both.
func (s *stack) applyIndexModes(ctx context.Context, files []tree.File) error {
	if !slices.ContainsFunc(s.repositories, func(r repository) bool { return r.ignoresModes }) {
		return nil
	}
	for _, r := range s.repositories {
		if !r.ignoresModes {
			continue
		}
		err := r.walkIndex(ctx, func(mode, name string) {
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
		if !r.convertsLineEnds {
			continue
		}
		byName := map[string]*tree.File{}
		for _, f := range files {
			if findRepository(s.repositories, f.Name) == r {
				byName[f.Name[len(r.prefix):]] = f
			}
		}
		args := []string{"--literal-pathspecs", "ls-files", "-z", "--eol", "--cached", "--others", "--exclude-standard", "--"}
		if len(byName) == 0 {
			continue
		} else if len(byName) <= maxNamed {
			args = slices.AppendSeq(args, maps.Keys(byName))
		}
		out, err := runGit(ctx, r.dir, nil, args...)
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
	return has("w/crlf", "w/mixed") && !has("attr/-text", "eol=crlf") && (has("attr/text") || !has("i/crlf", "i/mixed"))
}

func markConverted(root *os.Root, f *tree.File) error {
	text, err := readConverted(root, f.Name)
	f.Flags |= isConverted
	f.Size = int64(len(text))
	return err
}

func toLF(text []byte) []byte { return bytes.ReplaceAll(text, []byte("\r\n"), []byte("\n")) }

func toCRLF(text []byte) []byte { return bytes.ReplaceAll(toLF(text), []byte("\n"), []byte("\r\n")) }

// runGit runs git and returns its output, even if it fails. input holds the lines for git's
// standard input.
func runGit(ctx context.Context, dir string, input []string, args ...string) (string, error) {
	cmd := gitcmd.New(ctx, dir, append([]string{"--no-replace-objects"}, args...)...)
	if len(input) > 0 {
		end := "\n"
		if slices.Contains(args, "-z") {
			end = "\x00"
		}
		cmd.Stdin = strings.NewReader(strings.Join(input, end) + end)
	}
	var out, message strings.Builder
	cmd.Stdout, cmd.Stderr = &out, &message
	err := cmd.Run()
	if ctx.Err() != nil {
		return "", ctx.Err()
	} else if err != nil {
		command := args[slices.IndexFunc(args, func(arg string) bool { return !strings.HasPrefix(arg, "-") })]
		return out.String(), fmt.Errorf("git %s in %s: %w: %s", command, dir, err, strings.TrimSpace(message.String()))
	}
	return out.String(), nil
}
