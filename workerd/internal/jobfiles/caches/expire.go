package caches

import (
	"os"
	"path"
	"slices"
	"strings"

	"github.com/weirbuild/weir/internal/tree"
)

// An old time is enough for make and cargo to make an output again. CMake and ninja need a little more.

// expireOutputs makes the next build in a cache write some outputs again. The cache is at root, and its path in the
// checkout is cache. written are the files that the job has written there.
func expireOutputs(root *os.Root, cache string, written, outputs []string) error {
	isExpired := map[string]bool{}
	for _, name := range slices.Concat(outputs, listCMakeBuildFiles(root, outputs)) {
		isExpired[name] = true
		if info, err := root.Lstat(name); err == nil && info.ModTime().Equal(emptyCacheTime) {
			continue // A new ctime would count as a change of the cache.
		}
		if err := root.Chtimes(name, emptyCacheTime, emptyCacheTime); err != nil {
			return err
		}
	}
	for _, name := range written {
		if len(outputs) == 0 || path.Base(name) != ninjaLogName {
			continue
		}
		// A path in the log is absolute, or relative to where ninja runs: beside its log, or in the checkout.
		err := removeNinjaEntries(root, name, func(output string) bool {
			_, inCache, _ := strings.Cut("/"+output, "/"+cache+"/")
			return isExpired[path.Join(path.Dir(name), output)] || isExpired[inCache]
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// listCMakeBuildFiles returns the build files of the CMake directories that contain outputs. No rule makes what CMake
// writes while it configures, such as a version.h. But it configures again if its build file is old.
func listCMakeBuildFiles(root *os.Root, outputs []string) (files []string) {
	exists := func(name string) bool {
		info, err := root.Lstat(name)
		return err == nil && info.Mode().IsRegular()
	}
	isSeen := map[string]bool{}
	for _, name := range outputs {
		for dir := path.Dir(name); !isSeen[dir]; dir = path.Dir(dir) {
			isSeen[dir] = true
			for _, base := range []string{"Makefile", "build.ninja"} {
				if file := path.Join(dir, base); exists(file) && exists(path.Join(dir, "CMakeCache.txt")) {
					files = append(files, file)
				}
			}
		}
	}
	return files
}

const (
	// ninjaLogName is the file in which ninja records when it has made each output. That time counts for the rules with
	// restat, such as CMake's custom commands. ninja makes an output again if the log lacks it.
	ninjaLogName     = ".ninja_log"
	maxNinjaLogBytes = 256 << 20
)

// removeNinjaEntries removes the entries of some outputs from a log of ninja's.
func removeNinjaEntries(root *os.Root, name string, matches func(output string) bool) error {
	text, err := tree.ReadFile(root, name, maxNinjaLogBytes)
	if err != nil {
		return err
	}
	lines := slices.DeleteFunc(slices.Collect(strings.Lines(string(text))), func(line string) bool {
		fields := strings.Split(line, "\t")
		return len(fields) > 3 && matches(fields[3])
	})
	if kept := strings.Join(lines, ""); len(kept) < len(text) {
		return root.WriteFile(name, []byte(kept), 0o644) // The file exists, so it keeps its mode and owner.
	}
	return nil
}
