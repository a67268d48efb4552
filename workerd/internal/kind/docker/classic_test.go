//go:build linux

package docker

import (
	"strings"
	"testing"

	"github.com/weirbuild/weir/proto/pb"
)

func TestClassicBuilderGetsOnlyWhatItUnderstands(t *testing.T) {
	const from = "FROM busybox\n"
	for text, want := range map[string]string{
		from + "RUN <<EOF\nexit 1\nEOF\n":                              "line 2 of the Dockerfile has a heredoc",
		from + "run cat 3<<-'A B' >> file\r\nA B\r\n":                  "a heredoc",
		from + "RUN cat << \"EOF\"\nx\nEOF\n":                          "a heredoc",
		from + "COPY <<-EOF /x\nEOF\n":                                 "a heredoc",
		from + "ONBUILD RUN <<EOF\nEOF\n":                              "a heredoc",
		from + "RUN true && \\ \n# it's a comment\n\n  cat <\\\n<E\nE": "line 2 of the Dockerfile has a heredoc",
		"# escape=`\n" + from + "RUN echo `\n <<EOF\nEOF\n":            "line 3 of the Dockerfile has a heredoc",
		from + "RUN echo \\\\\nRUN --network=none true":                "RUN --network",
		"# syntax=docker/dockerfile:1\n" + from:                        "# syntax=",
		"\ufeff#!/bin/build\n#escape=\\\n # SYNTAX = a/b \r\n" + from:  "# syntax=",
		"# check=error=true\n" + from:                                  "# check=",
		from + "ADD --checksum=sha256:00 http://host/x /x":             "ADD --checksum",
		from + "COPY --chown=1 --link a b":                             "COPY --link",
		from + "RUN \\\n --mount=type=cache,target=/c true":            "RUN --mount",
		from + "ADD https://host/a.git#main /a":                        "git repository",
		from + `ADD ["git@host:a", "/a"]`:                              "git repository",
		from + "ARG R=https://host/a.git\nADD $R /a":                   "git repository",
		from + "ARG A TARGETARCH":                                      "automatic argument TARGETARCH",
		from + "ARG TARGETARCH=amd64\n" + from + "ARG TARGETARCH":      "line 4 of the Dockerfile has the automatic argument",
		"FROM --platform=${BUILDPLATFORM} busybox":                     "automatic argument BUILDPLATFORM",
		"ARG BASE=base-$TARGETOS\nFROM $BASE":                          "automatic argument TARGETOS",
		"FROM x AS a\nVOLUME [\"/data\"]\nFROM a\nRUN touch /data/x":   "RUN after VOLUME",

		"": "",
		from + `RUN echo "a <<b" 'c <<d' \<<e $((1<<3)) $((1 << 3)) <<<f`: "",
		from + `RUN ["sh", "-c", "cat <<EOF"]`:                            "",
		from + "# RUN <<EOF\n# syntax=a\nLABEL a <<b\nRUN ls --all":       "",
		"# check=skip=all\n" + from:                                       "",
		from + "COPY --from=a --chown=1:1 a b\nADD .git /a":               "",
		from + "ADD https://host/a.git/x.tar /a":                          "",
		from + "ARG TARGETARCH=amd64 TARGETVARIANT MY_TARGETOS":           "",
		from + "VOLUME /data\nRUN true\n" + from + "RUN touch /data":      "",
	} {
		got := findDockerfileNeed(text, &pb.DockerJob{BuildArgs: []*pb.EnvVar{{Name: "TARGETVARIANT", Value: "v7"}}}, false)
		if !strings.Contains(got, want) || (want == "" && got != "") {
			t.Errorf("%q: got %q, want %q", text, got, want)
		}
	}
	if got := findDockerfileNeed(from+"VOLUME /data\nRUN install-database\n", nil, true); got == "" {
		t.Error("a step that may write to a volume goes to the classic builder, although BuildKit is there")
	}
}

func TestInheritedArgPrefersBuildKitButNeverNeedsIt(t *testing.T) {
	const base = "FROM x AS a\nARG DIR=/app\n"
	for text, inherits := range map[string]bool{
		base + "FROM a\nCOPY f $DIR/":                       true,
		base + "FROM --platform=linux/amd64 A AS b\nFROM x": true,
		"ARG STAGE=a\n" + base + "FROM $STAGE":              true,
		base + "FROM base-${FLAVOUR}":                       true,
		base + "FROM x\nCOPY --from=a f $DIR/":              false,
		"ARG V=1\nFROM x:$V AS a\nFROM a\nARG V":            false,
		"FROM x\nARG V\nFROM $BASE":                         false,
	} {
		if doubt := findDockerfileNeed(text, nil, true); strings.Contains(doubt, "inherit an ARG") != inherits {
			t.Errorf("%q: %q", text, doubt)
		}
		if need := findDockerfileNeed(text, nil, false); need != "" {
			t.Errorf("%q is refused: %s", text, need)
		}
	}
}
