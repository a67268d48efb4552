package client_test

import (
	"context"
	"fmt"
	"io"
	"log"
	"os"

	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
)

// This example builds a working tree and downloads the resulting program.
func ExampleClient_UploadDir() {
	var weir *client.Client // from client.New, with a submit capability
	ctx := context.Background()
	req := &pb.SubmitRequest{Pool: "linux", Spec: &pb.JobSpec{
		Kind:      &pb.JobSpec_Command{Command: &pb.CommandJob{Argv: []string{"make"}}},
		Artifacts: []string{"bin/app"},
		Caches:    []string{"~/.cache"},
	}}
	if err := weir.UploadDir(ctx, req, ".", client.UploadOptions{}); err != nil {
		log.Fatal(client.Message(err))
	}
	reply, err := weir.Submit(ctx, req)
	if err != nil {
		log.Fatal(client.Message(err))
	}
	if err := weir.Watch(ctx, &pb.WatchRequest{Id: reply.Job}, func(*pb.JobEvent) error { return nil }); err != nil {
		log.Fatal(client.Message(err))
	}
	got, err := weir.DownloadArtifacts(ctx, reply.Job, "out")
	if err != nil {
		log.Fatal(client.Message(err))
	}
	fmt.Println(got.Files, "files; skipped:", got.Skipped)
}

// One artifact is read without downloading the others.
func ExampleClient_OpenArtifacts() {
	var weir *client.Client // from client.New
	ctx := context.Background()
	artifacts, err := weir.OpenArtifacts(ctx, 42)
	if err != nil {
		log.Fatal(client.Message(err))
	}
	report, _, err := artifacts.OpenFile(ctx, "junit.xml")
	if err != nil {
		log.Fatal(client.Message(err))
	}
	defer report.Close()
	if _, err := io.Copy(os.Stdout, report); err != nil {
		log.Print(client.Message(err))
	}
}
