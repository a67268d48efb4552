package docs

import (
	"io/fs"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
)

var (
	// packagePattern matches a word that names packages of weir, as in ./workerd/{spool,session/...}.
	packagePattern = regexp.MustCompile(`(?m)(?:^|[\s"'=(])\./((?:\.ci|cli|docs|examples|fsm|internal|proto|raftnode|scheduler|workerd)\b[^\s"');]*)`)
	innerBraces    = regexp.MustCompile(`\{([^{}]*)\}`)
)

// expandBraces returns the words that bash makes of a word.
func expandBraces(word string) (words []string) {
	at := innerBraces.FindStringSubmatchIndex(word)
	if at == nil {
		return []string{word}
	}
	for choice := range strings.SplitSeq(word[at[2]:at[3]], ",") {
		words = append(words, expandBraces(word[:at[0]]+choice+word[at[1]:])...)
	}
	return slices.Compact(slices.Sorted(slices.Values(words)))
}

// hasGoFiles reports whether a package exists, or any package for a pattern that ends in "/...".
func hasGoFiles(pattern string) (found bool) {
	dir, isTree := strings.CutSuffix(pattern, "/...")
	_ = fs.WalkDir(repository, dir, func(name string, _ fs.DirEntry, _ error) error { // a missing directory has no files
		found = found || (path.Ext(name) == ".go" && (isTree || path.Dir(name) == dir))
		return nil
	})
	return found
}

// Some targets run only by hand, so nothing else notices when one of their packages moves.
func TestPackagesOfMakefileAndCIExist(t *testing.T) {
	files := []string{"Makefile"}
	testenv.Must(t, fs.WalkDir(repository, ".ci", func(name string, entry fs.DirEntry, err error) error {
		if err == nil && entry.Type().IsRegular() && path.Ext(name) != ".go" {
			files = append(files, name)
		}
		return err
	}))
	checked := 0
	for _, name := range files {
		text, err := fs.ReadFile(repository, name)
		testenv.Must(t, err)
		for _, match := range packagePattern.FindAllStringSubmatch(string(text), -1) {
			for _, pattern := range expandBraces(match[1]) {
				checked++
				if strings.Contains(pattern, "$") {
					t.Errorf("%s has a variable in ./%s: write the packages out, so that this test can check them", name, pattern)
				} else if !hasGoFiles(pattern) {
					t.Errorf("%s names ./%s, which is no package", name, pattern)
				}
			}
		}
	}
	if checked == 0 {
		t.Error("no file names a package")
	}
}
