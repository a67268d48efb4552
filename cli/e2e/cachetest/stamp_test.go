//go:build linux

package cachetest

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
)

// stampedProject is a project whose program prints the commit that its build has got from git.
type stampedProject struct {
	tool     tool
	files    files
	edited   string   // a source that has nothing to do with the stamp
	compiled []string // the units that an edit of that source compiles
}

var stampedCFiles = files{
	"src/a.c": "int a;\n", "src/b.c": "int b;\n",
	"src/main.c": "#include \"version.h\"\nint puts(const char *);\nint main(void) { puts(\"result: \" COMMIT); }\n",
	"version.sh": `echo "#define COMMIT \"$(git rev-parse --short=12 HEAD)\"" >$1`,
}

func withFiles(base, added files) files {
	all := maps.Clone(base)
	maps.Copy(all, added)
	return all
}

const stampedMakefile = `build/app: build/a.o build/b.o build/main.o
	cc $^ -o $@
build/%.o: src/%.c
	echo compiling $*; cc -Ibuild -c $< -o $@
build/main.o: build/version.h
build/version.h: version.sh
	sh $< $@
`

const stampedCMakeLists = `cmake_minimum_required(VERSION 3.13)
set(CMAKE_C_COMPILER_FORCED ON)
project(app C)
add_custom_command(OUTPUT version.h DEPENDS version.sh COMMAND sh ${CMAKE_SOURCE_DIR}/version.sh version.h)
add_executable(app version.h src/a.c src/b.c src/main.c)
target_include_directories(app PRIVATE ${CMAKE_BINARY_DIR})
`

// configuringCMakeLists asks git only while CMake configures, and writes version.h only if it would change.
const configuringCMakeLists = `cmake_minimum_required(VERSION 3.18)
set(CMAKE_C_COMPILER_FORCED ON)
project(app C)
execute_process(COMMAND git rev-parse --short=12 HEAD OUTPUT_VARIABLE COMMIT OUTPUT_STRIP_TRAILING_WHITESPACE)
file(CONFIGURE OUTPUT version.h CONTENT "#define COMMIT \"@COMMIT@\"")
add_executable(app src/a.c src/b.c src/main.c)
target_include_directories(app PRIVATE ${CMAKE_BINARY_DIR})
`

// listStampedCrates returns a Cargo project whose build script also prints directive.
func listStampedCrates(directive string) files {
	const manifest = "[package]\nversion = \"0.1.0\"\nedition = \"2021\"\n"
	return files{
		"Cargo.toml":   manifest + "name = \"app\"\n[dependencies]\na = { path = \"a\" }\nb = { path = \"b\" }\n",
		"a/Cargo.toml": manifest + "name = \"a\"\n", "a/src/lib.rs": "\n",
		"b/Cargo.toml": manifest + "name = \"b\"\n", "b/src/lib.rs": "\n",
		"src/main.rs": `fn main() { println!("result: {}", env!("COMMIT")); }`,
		"build.rs": `fn main() {
	let git = std::process::Command::new("git").args(["rev-parse", "--short=12", "HEAD"]).output().unwrap();
	println!("cargo:rustc-env=COMMIT={}` + directive + `", String::from_utf8_lossy(&git.stdout));
}`,
	}
}

func TestProgramNamesItsOwnCommit(t *testing.T) {
	testenv.Slow(t, "builds with several tools")
	withCMake := func(generator, lists string) stampedProject {
		tool := cmakeTool
		tool.programs = []string{"cmake", "make", "ninja", "cc"}
		tool.build = "test -e build/CMakeCache.txt || cmake -B build -G '" + generator + "'\ncmake --build build"
		return stampedProject{tool, withFiles(stampedCFiles, files{"CMakeLists.txt": lists}), "src/a.c", []string{"a", "main"}}
	}
	for name, p := range map[string]stampedProject{
		"make":                             {makeTool, withFiles(stampedCFiles, files{"Makefile": stampedMakefile}), "src/a.c", []string{"a", "main"}},
		"cmake's rule":                     withCMake("Unix Makefiles", stampedCMakeLists),
		"cmake's rule with ninja":          withCMake("Ninja", stampedCMakeLists),
		"cmake's configuration":            withCMake("Unix Makefiles", configuringCMakeLists),
		"cmake's configuration with ninja": withCMake("Ninja", configuringCMakeLists),
		"cargo":                            {cargoTool, listStampedCrates(""), "a/src/lib.rs", []string{"a", "app"}},
		"cargo with its list":              {cargoTool, listStampedCrates("cargo:rerun-if-changed=build.rs"), "a/src/lib.rs", []string{"a", "app"}},
	} {
		t.Run(name, func(t *testing.T) {
			if name != "make" {
				testenv.ReleaseOnly(t)
			}
			t.Parallel()
			p.tool.needPrograms(t)
			p.checkCommits(startCluster(t, setting{}))
		})
	}
}

func (p stampedProject) checkCommits(c *cluster) {
	all := withFiles(p.files, files{".gitignore": "/build\nCargo.lock\n"})
	commit := func(name, text string) string {
		all[name] = text
		c.repository.updateFiles(c.t, all)
		c.runGit("add", "--all")
		c.runGit("commit", "--quiet", "--message", name)
		return c.runGit("rev-parse", "HEAD")
	}
	// build returns the units that a job has compiled.
	build := func(source ...string) []string {
		c.t.Helper()
		script := "exec 2>&1\n" + p.tool.build + "\ntest \"$(" + p.tool.app + ")\" = \"result: $(git rev-parse --short=12 HEAD)\""
		log := c.runWeir(slices.Concat([]string{"submit", "--cache", "build", "--label", "name=" + c.workers[0].Name}, source,
			[]string{"--env", "PATH=" + systemPath, "--", "sh", "-ec", script})...)
		return p.tool.findCompiledUnits(log)
	}
	first := commit("notes", "first")
	second := commit(p.edited, all[p.edited]+"// an edit\n")
	third := commit("notes", "changed")
	build("--repo", c.gitURL, "--commit", first)
	build("--repo", c.gitURL, "--commit", first)
	if got := build("--repo", c.gitURL, "--commit", second); !slices.Equal(got, p.compiled) {
		c.t.Errorf("an edit has compiled %s, want %s", strings.Join(got, " "), strings.Join(p.compiled, " "))
	}

	// The hash of a merge is in no job's spec, and nor is that of an upload.
	c.runGit("checkout", "--quiet", "-b", "side", second)
	side := commit("other notes", "side")
	build("--repo", c.gitURL, "--commit", third, "--commit", side)
	build("--repo", c.gitURL, "--commit", third)
	build("--upload", c.repository.dir, "--include-git")
	c.runGit("commit", "--quiet", "--allow-empty", "--message", "nothing")
	build("--upload", c.repository.dir, "--include-git")
}
