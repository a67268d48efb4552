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

// repository is the tree's own, a submodule or a nested one, with the settings that make its files differ
// from those of a commit.
type repository struct {
	dir              string
	prefix           string // of its names in the tree
	convertsLineEnds bool   // core.autocrlf
	ignoresModes     bool   // core.fileMode=false, or Windows
	ignoresCase      bool   // core.ignoreCase
	hasExcludesFile  bool   // core.excludesFile

	filters []string // the names of those that git runs when it checks a file out
	origins []string // the addresses of origin, see removeLogin
}

const settingsPattern = `^core\.(autocrlf|filemode|ignorecase|excludesfile)$|^filter\..+\.(smudge|process)$|^remote\.origin\.url$`

func readRepositories(ctx context.Context, top string, names []string) (all []repository, err error) {
	for _, name := range names {
		r := repository{dir: filepath.Join(top, filepath.FromSlash(name)), prefix: strings.TrimPrefix(name+"/", "/")}
		out, _ := runGit(ctx, r.dir, nil, "config", "--null", "--type=bool-or-str", "--get-regexp", settingsPattern) // it fails if none is set
		for entry := range strings.SplitSeq(out, "\x00") {
			key, value, _ := strings.Cut(entry, "\n")
			if strings.HasPrefix(key, "filter.") {
				r.filters = append(r.filters, key[len("filter."):strings.LastIndex(key, ".")])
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

// formatSettings returns the lines for the section [core] with which a job's git sees the files as the user's does.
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
	out, _ := runGit(ctx, dir, nil, "rev-parse", "--is-inside-work-tree", "--show-prefix") // it fails outside of one
	return out == "true\n\n"
}

// findRepository returns the innermost repository that has a name, or nil.
func findRepository(all []repository, name string) *repository {
	for i := len(all) - 1; i >= 0; i-- {
		if strings.HasPrefix(name, all[i].prefix) {
			return &all[i]
		}
	}
	return nil
}

// undoSettings makes the stack send files as git would commit them.
func (s *stack) undoSettings(all []repository) {
	s.repositories = all
	for _, r := range all {
		if r.convertsLineEnds { // the same file is then sent with other content, so it is remembered apart
			s.file += "-lf"
			break
		}
	}
}

// ignoresModes reports whether git does not look at a file's mode on disk.
func ignoresModes(all []repository, name string) bool {
	r := findRepository(all, name)
	return r != nil && r.ignoresModes
}

// applyIndexModes takes the modes of tracked files from git's index, where git ignores those on disk. A mode
// that a command has set wins over both.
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

// convertLineEnds marks those of some files whose CRLF git would commit as LF, and corrects their sizes.
func (s *stack) convertLineEnds(ctx context.Context, files []*tree.File) error {
	const maxNamed = 100 // a command line has a limit; without names, git reads all files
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

// isCommittedWithLF reads what git ls-files --eol says of a file. One with eol=crlf has CRLF on every system.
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

// runGit returns the output of git, also with an error. input has the lines of its standard input.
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
