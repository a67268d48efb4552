//go:build linux

package cachetest

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
)

// systemPath is the PATH of all builds. Jobs may run as a user who cannot use what is in the tester's home.
const systemPath = "/usr/local/bin:/usr/bin:/bin"

// tool describes a build tool, such as make, and a test project for it that declares all its
// dependencies.
type tool struct {
	programs  []string
	listFiles func([]unit) files
	build     string         // the shell command that builds the project
	app       string         // the program that the build produces
	compiling *regexp.Regexp // finds the name of a compiled unit in the build's output
	isMake    bool           // the project also builds in the images, and generates a tracked file
}

var (
	makeTool = tool{[]string{"make", "cc"}, listMakeFiles, "make -s", "build/app",
		regexp.MustCompile(`compiling (\w+)`), true}
	ninjaTool = tool{[]string{"ninja", "cc"}, listNinjaFiles, "ninja -j1", "build/app",
		regexp.MustCompile(`compiling src/(\w+)`), false}
	cmakeTool = tool{[]string{"cmake", "make", "cc"}, listCMakeFiles, "cmake -B build\nmake -C build", "build/app",
		regexp.MustCompile(`Building C object \S+/(\w+)\.c\.o`), false}
	cargoTool = tool{[]string{"cargo", "cc"}, listCargoFiles, "cargo build -j1 --offline --target-dir build", "build/debug/app",
		regexp.MustCompile(`Compiling (\w+)`), false}
)

func (tool tool) needPrograms(t *testing.T) {
	t.Helper()
	for _, program := range tool.programs {
		if findSystemProgram(program) == "" {
			testenv.Missing(t, "this test needs "+program+" in "+systemPath)
		}
	}
}

// findSystemProgram returns the path of a program in systemPath, or "" if it is missing.
func findSystemProgram(name string) string {
	for _, dir := range filepath.SplitList(systemPath) {
		if path, err := exec.LookPath(filepath.Join(dir, name)); err == nil {
			return path
		}
	}
	return ""
}

// findCompiledUnits returns the sorted names of the units that the log shows as compiled.
func (tool tool) findCompiledUnits(log string) (names []string) {
	for _, match := range tool.compiling.FindAllStringSubmatch(log, -1) {
		names = append(names, match[1])
	}
	slices.Sort(names)
	return names
}

func listCFiles(units []unit) files {
	all := files{"src/main.c": "int printf(const char *, ...);\n" + formatEach(units, "int %[1]s(void);\n") +
		"int main(void) {\n" + formatEach(units, "printf(\"%[1]s=%%d\\n\", %[1]s());\n") + "return 0;\n}\n"}
	for _, u := range units {
		text := fmt.Sprintf("int %s(void) { return %d0 +\n#include \"../%s\"\n; }\n", u.name, u.value, u.includes)
		if u.broken {
			text += "#error\n"
		}
		all["src/"+u.name+".c"] = text
	}
	return all
}

// makeRules defines the commands to compile and link. The images have no compiler, so there the
// commands only collect the digits in the sources. Each image sets IMAGE to its name.
const makeRules = `
ifdef IMAGE
COMPILE = ! grep -q error $< && echo $(IMAGE):$*=$$(cat $^ | tr -cd 0-9) >$@
LINK = { echo '\#!/bin/cat'; cat $^; } >$@ && chmod +x $@
else
COMPILE = cc -c $< -o $@
LINK = cc $^ -o $@
endif
build/app: build/main.o $(OBJECTS)
	$(LINK)
build/%.o: src/%.c | build
	echo compiling $*; $(COMPILE)
build/table.inc: src/table.txt | build
	cp $< $@
src/common.txt: $(wildcard src/common.def)
	cp $< $@
build:
	mkdir $@
`

func listMakeFiles(units []unit) files {
	all := listCFiles(units)
	all["Makefile"] = "OBJECTS =" + formatEach(units, " build/%[1]s.o") + makeRules + formatEach(units, "build/%[1]s.o: %[2]s\n")
	return all
}

const ninjaRules = `builddir = build
rule compile
  command = cc -MD -MF $out.d -c $in -o $out
  depfile = $out.d
  deps = gcc
  description = compiling $in
rule link
  command = cc $in -o $out
rule generate
  command = cp $in $out
build build/table.inc: generate src/table.txt
build build/main.o: compile src/main.c
`

func listNinjaFiles(units []unit) files {
	all := listCFiles(units)
	all["build.ninja"] = ninjaRules + formatEach(units, "build build/%[1]s.o: compile src/%[1]s.c || %[2]s\n") +
		"build build/app: link build/main.o" + formatEach(units, " build/%[1]s.o") + "\n"
	return all
}

const cmakeRules = `cmake_minimum_required(VERSION 3.13)
set(CMAKE_C_COMPILER_FORCED ON) # saves the trial builds
project(app C)
add_custom_command(OUTPUT table.inc DEPENDS src/table.txt COMMAND cp ${CMAKE_SOURCE_DIR}/src/table.txt table.inc)
`

func listCMakeFiles(units []unit) files {
	all := listCFiles(units)
	all["CMakeLists.txt"] = cmakeRules + "add_executable(app table.inc src/main.c" + formatEach(units, " src/%[1]s.c") + ")\n"
	return all
}

// listCargoFiles returns a Cargo project with one crate for each unit. It has no generated source,
// because a build script would double the build time.
func listCargoFiles(units []unit) files {
	const manifest = "[package]\nname = %q\nversion = \"0.1.0\"\nedition = \"2021\"\n"
	all := files{
		"Cargo.toml": fmt.Sprintf(manifest, "app") + "[profile.dev]\ndebug = 0\nincremental = false\n[dependencies]\n" +
			formatEach(units, "%[1]s = { path = \"%[1]s\" }\n"),
		"src/main.rs": "fn main() {\n" + formatEach(units, "println!(\"%[1]s={}\", %[1]s::VALUE);\n") + "}\n",
	}
	for _, u := range units {
		includes := strings.Replace(u.includes, "build/table.inc", "src/table.txt", 1)
		text := fmt.Sprintf("pub const VALUE: i32 = %d0 + include!(\"../../%s\");\n", u.value, includes)
		if u.broken {
			text += "error\n"
		}
		all[u.name+"/Cargo.toml"], all[u.name+"/src/lib.rs"] = fmt.Sprintf(manifest, u.name), text
	}
	return all
}
