//go:build linux

package docker

import (
	"strings"
	"testing"

	"github.com/weirbuild/weir/proto/pb"
)

func TestClassicBuilderGetsOnlyWhatItUnderstands(t *testing.T) {
	const from = "FROM busybox\n"
	const base = "FROM x AS a\nARG DIR=/app\n"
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
		base + "FROM a\nCOPY f ${DIR}/f":                               "line 4 of the Dockerfile has the argument DIR of a base stage",
		base + "FROM a AS b\nFROM B\nENV DIR=$DIR":                     "argument DIR of a base stage",
		base + "FROM a\nARG DIR\nRUN ls $DIR":                          "line 5 of the Dockerfile has the argument DIR",
		"ARG V=1\nFROM x AS a\nARG V\nFROM a\nLABEL v=$V":              "argument V of a base stage",

		"": "",
		from + `RUN echo "a <<b" 'c <<d' \<<e $((1<<3)) $((1 << 3)) <<<f`: "",
		from + `RUN ["sh", "-c", "cat <<EOF"]`:                            "",
		from + "# RUN <<EOF\n# syntax=a\nLABEL a <<b\nRUN ls --all":       "",
		"# check=skip=all\n" + from:                                       "",
		from + "COPY --from=a --chown=1:1 a b\nADD .git /a":               "",
		from + "ADD https://host/a.git/x.tar /a":                          "",
		from + "ARG TARGETARCH=amd64 TARGETVARIANT MY_TARGETOS":           "",
		from + "VOLUME /data\nRUN true\n" + from + "RUN touch /data":      "",
		base + "RUN ls $DIR\nFROM x\nRUN ls $DIR":                         "",
		base + "FROM a\nRUN ls $DIRS\nCMD ls $DIR":                        "",
		base + "FROM a\nARG DIR=/b\nRUN ls $DIR":                          "",
		base + "ENV A=1 DIR=$DIR\nFROM a\nRUN ls $DIR":                    "",
		base + "FROM a\nENV DIR /b\nRUN ls $DIR":                          "",
		"FROM x AS a\nARG V\nFROM a\nRUN ls $V":                           "",
		"ARG V=1\nFROM x AS a\nARG V\nFROM a\nARG V\nRUN ls $V":           "",
	} {
		got := findDockerfileNeed(text, &pb.DockerJob{BuildArgs: []*pb.EnvVar{{Name: "TARGETVARIANT", Value: "v7"}}}, false)
		if !strings.Contains(got, want) || (want == "" && got != "") {
			t.Errorf("%q: got %q, want %q", text, got, want)
		}
	}
	if got := findDockerfileNeed(from+"VOLUME /data\nRUN install-database\n", nil, true); got == "" {
		t.Error("a step that may write to a volume goes to the classic builder, although BuildKit is there")
	}
	if got := findDockerfileNeed(base+"FROM a\nRUN make\n", nil, true); got == "" {
		t.Error("a step that may read a base stage's argument goes to the classic builder, although BuildKit is there")
	}
}

func TestClassicBuilderGetsArgumentsThatItDoesNotMiss(t *testing.T) {
	const base = "FROM x AS a\nARG DIR=/app\n"
	const dev = base + "FROM a AS dev\nRUN ls $DIR\n"
	job := &pb.DockerJob{BuildArgs: []*pb.EnvVar{{Name: "EMPTY"}, {Name: "http_proxy", Value: "p"}}}
	for _, text := range []string{
		dev + "FROM a\nCOPY f /",
		base + "FROM a\nCOPY f ${DIR:-/app}/",
		base + "FROM a\nRUN DIR=/b; ls $DIR",
		base + "FROM a\nRUN for DIR in a b; do ls $DIR; done",
		base + "FROM a\nRUN echo '$DIR' \\$DIR \"\\$DIR\"",
		base + "FROM a\nRUN [\"touch\", \"$DIR\"]",
		"FROM x AS a\nENV DIR=/app\nARG DIR=/app\nFROM a\nRUN ls $DIR",
		"FROM x AS a\nARG A= B=\"\" EMPTY=1 http_proxy\nFROM a\nRUN ls $A $B $EMPTY $http_proxy",
	} {
		if need := findDockerfileNeed(text, job, false); need != "" {
			t.Errorf("%q: %s", text, need)
		}
	}
	for _, text := range []string{
		dev + "FROM dev",
		dev + "FROM x\nCOPY --from=Dev f /",
		dev + "FROM x\nCOPY --from=1 f /",
		dev + "FROM $STAGE",
		base + "FROM a\nCOPY f ${DIR:-/b}/",
		base + "FROM a\nCOPY [\"f\", \"$DIR\"]",
		base + "FROM a\nRUN DIR=$(dirname $DIR); ls $DIR",
		base + "FROM a\nRUN make DIR=/b && ls $DIR",
		base + "FROM a\nRUN echo \"it's $DIR's\"",
		base + "FROM a\nRUN bash -ec 'ls $DIR'",
		base + "FROM a\nRUN [\"sh\", \"-c\", \"ls $DIR\"]",
		base + "FROM a\nRUN [ -d $DIR ]",
	} {
		if findDockerfileNeed(text, job, false) == "" {
			t.Errorf("%q goes to the classic builder", text)
		}
	}
	for target, isRefused := range map[string]bool{"a": false, "DEV": true} {
		if need := findDockerfileNeed(dev, &pb.DockerJob{Target: target}, false); (need != "") != isRefused {
			t.Errorf("the target %s needs %q", target, need)
		}
	}
}
