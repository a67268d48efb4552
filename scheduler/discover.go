package scheduler

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"errors"
	"hash/fnv"
	"io"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/weirbuild/weir/fsm"
)

// serveWorkerPage answers GET /pool/POOL/worker/WORKER/PAGE with a page of the worker's
// metrics. The page comes over the worker's own session, so Prometheus need not reach the
// worker.
func (s *Server) serveWorkerPage(w http.ResponseWriter, r *http.Request) {
	zipped, err := s.api.Page(r.Context(), r.PathValue("pool"), r.PathValue("worker"), r.PathValue("page"))
	if err != nil {
		http.Error(w, status.Convert(err).Message(), pageStatus(err))
		return
	}
	h := w.Header()
	h.Set("Content-Type", "text/plain; version=0.0.4; charset=utf-8")
	if strings.Contains(r.Header.Get("Accept-Encoding"), "gzip") {
		h.Set("Content-Encoding", "gzip")
		h.Set("Content-Length", strconv.Itoa(len(zipped)))
		_, _ = w.Write(zipped) // the caller is gone if it fails
		return
	}
	if text, err := gzip.NewReader(bytes.NewReader(zipped)); err == nil {
		_, _ = io.Copy(w, io.LimitReader(text, pageBytes)) // a damaged page ends early
	}
}

// pageBytes limits how much of a worker's page is unpacked for a caller.
const pageBytes = 16 << 20

func pageStatus(err error) int {
	if refusal, ok := errors.AsType[*fsm.Refusal](err); (ok && refusal.Kind == fsm.NotFound) || status.Code(err) == codes.NotFound {
		return http.StatusNotFound
	}
	return http.StatusServiceUnavailable
}

// targetGroup is one entry of Prometheus' HTTP service discovery.
type targetGroup struct {
	Targets []string          `json:"targets"`
	Labels  map[string]string `json:"labels"`
}

// serveDiscovery answers GET /sd. It lists every node, at its advertised host and this node's
// own HTTPS port, and every registered worker as a page of a node. The parameter of=nodes,
// of=workers or of=PAGE selects a part; PAGE is a page of the workers, such as host-metrics.
// Nodes with the same port give the same answer, so that a Prometheus that asks several of them
// scrapes each target once.
func (s *Server) serveDiscovery(w http.ResponseWriter, r *http.Request) {
	of := r.URL.Query().Get("of")
	nodes := s.nodeTargets()
	groups := []targetGroup{}
	if of == "" || of == "nodes" {
		groups = append(groups, nodes...)
	}
	if of != "nodes" {
		page := "metrics"
		if of != "" && of != "workers" {
			page = of
		}
		groups = append(groups, s.workerTargets(scrapeAddresses(s.web.listenAddress(), r.Host, nodes), page)...)
	}
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(groups) // the caller is gone if it fails
}

func (s *Server) nodeTargets() (groups []targetGroup) {
	_, port, err := net.SplitHostPort(s.web.listenAddress())
	if err != nil {
		return nil
	}
	for _, m := range s.store.Node().Members() {
		host, _, err := net.SplitHostPort(m.Address)
		if err != nil {
			continue
		}
		groups = append(groups, targetGroup{
			Targets: []string{net.JoinHostPort(host, port)},
			Labels:  map[string]string{"__scheme__": "https", "job": "weir-nodes", "instance": m.Name, "voter": strconv.FormatBool(m.Voter)},
		})
	}
	return groups
}

// scrapeAddresses returns the addresses at which workers' metrics can be scraped: those of all
// nodes, or only here, the address that was asked, if the nodes serve HTTPS only on loopback.
func scrapeAddresses(listen, here string, nodes []targetGroup) (all []string) {
	if host, _, err := net.SplitHostPort(listen); err != nil || net.ParseIP(host).IsLoopback() || len(nodes) == 0 {
		return []string{here}
	}
	for _, n := range nodes {
		all = append(all, n.Targets...)
	}
	slices.Sort(all)
	return all
}

func (s *Server) workerTargets(addresses []string, page string) (groups []targetGroup) {
	s.store.View(func(st *fsm.State) {
		for w := range st.Workers("") {
			path := "/pool/" + w.Pool + "/worker/" + w.Name
			groups = append(groups, targetGroup{
				Targets: []string{scrapeAddress(path, addresses)},
				Labels: map[string]string{
					"__scheme__": "https", "__metrics_path__": path + "/" + page,
					"job": "weir-worker", "instance": w.Name, "pool": w.Pool,
				},
			})
		}
	})
	return groups
}

// scrapeAddress picks one of the addresses by a hash of worker, which spreads the workers over the
// nodes.
func scrapeAddress(worker string, addresses []string) string {
	h := fnv.New32a()
	_, _ = h.Write([]byte(worker)) // never fails
	return addresses[h.Sum32()%uint32(len(addresses))]
}
