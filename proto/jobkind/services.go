package jobkind

import (
	"fmt"
	"slices"
	"strings"

	"github.com/weirbuild/weir/proto/pb"
)

// OrderServices sorts a job's services so that each service comes after those in its After list.
// Otherwise the services keep their order.
func OrderServices(services []*pb.Service) (ordered []*pb.Service, err error) {
	var add func(s *pb.Service, waiting []string) error
	add = func(s *pb.Service, waiting []string) error {
		if slices.Contains(ordered, s) {
			return nil
		}
		if len(s.GetAfter()) > len(services) {
			return fmt.Errorf("service %s is to start after more services than the job has: name each once", s.GetName())
		}
		if i := slices.Index(waiting, s.GetName()); i >= 0 {
			return fmt.Errorf("services wait for each other in a circle: %s, %s: remove a --service-after",
				strings.Join(waiting[i:], ", "), s.GetName())
		}
		for _, name := range s.GetAfter() {
			i := slices.IndexFunc(services, func(other *pb.Service) bool { return other.GetName() == name })
			if i < 0 {
				return fmt.Errorf("service %s is to start after %.64q, which the job does not have: add it with --service NAME=IMAGE",
					s.GetName(), name)
			}
			if err := add(services[i], append(waiting, s.GetName())); err != nil {
				return err
			}
		}
		ordered = append(ordered, s)
		return nil
	}
	for _, s := range services {
		if err := add(s, nil); err != nil {
			return nil, err
		}
	}
	return ordered, nil
}
