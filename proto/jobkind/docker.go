package jobkind

import "github.com/weirbuild/weir/proto/pb"

// Pushes returns all names that a Dockerfile job pushes its image as.
func Pushes(d *pb.DockerJob) []string { return firstAndMore(d.GetPush(), d.GetMorePushes()) }

// Platforms returns all platforms that a Dockerfile job builds for; none means the worker's.
func Platforms(d *pb.DockerJob) []string { return firstAndMore(d.GetPlatform(), d.GetMorePlatforms()) }

func firstAndMore(first string, more []string) (all []string) {
	if first != "" {
		all = append(all, first)
	}
	return append(all, more...)
}
