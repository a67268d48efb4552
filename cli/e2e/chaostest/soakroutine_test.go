//go:build linux

package chaostest

import (
	"bufio"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"sync"
	"time"
)

// outageLength is under the minute for which workers put up with any trouble of a server.
const outageLength = 40 * time.Second

// listRoutine returns the faults that an operator's ordinary work brings. They excuse nothing.
func (s *soak) listRoutine() []fault {
	return []fault{
		{"the git server restarts", s.restartForge},
		{"the registry restarts", s.restartRegistry},
		{"a site cannot reach the servers", func(f injection) {
			defer s.wan.heal()
			s.wan.cutLinks(bothWays(f.site, serversSite)...)
			<-time.After(outageLength)
		}},
		{"a new worker lacks the host key", s.forbidElections(s.addWorkerWithoutHostKey)},
		{"a worker is drained and wiped", s.forbidElections(func(injection) {
			s.drainAndWipe(killedWorker)
			s.startWorker(killedWorker)
			s.runWeirUntilDone("worker unpause p " + killedWorker)
			s.runFirstBuilds()
		})},
		{"the pool's settings change", func(injection) {
			s.runWeirUntilDone(fmt.Sprint("pool set p --time-limit 30m --lease-ttl ", 2*soakLeaseTTL))
			<-time.After(outageLength / 2)
			s.runWeirUntilDone(fmt.Sprint("pool set p --time-limit 2h --lease-ttl ", soakLeaseTTL))
		}},
		{"HAProxy is reloaded", func(injection) { s.startHAProxy("-sf", fmt.Sprint(s.gateways.haproxy.Pid())) }},
		{"the gateways restart between builds", s.restartGateways},
	}
}

// runFirstBuilds lets every worker pull, and fetch from each of its repositories. That must precede an outage,
// because a worker soon gives up on an address that has never worked.
func (s *soak) runFirstBuilds() {
	var building sync.WaitGroup
	defer building.Wait()
	building.Go(func() { s.runDockerfile(s.ledger.addBuild("dockerfile", false)) })
	building.Go(func() { s.runNarrowBuild(s.ledger.addBuild("386", false)) })
	for _, worker := range specWorkers {
		for repository := range repositoryFiles {
			building.Go(func() { s.buildFirstChangeOn(worker, repository) })
		}
	}
}

// restartForge first stops the forge behind sshd, as a restart of Gitea does, and then sshd.
func (s *soak) restartForge(injection) {
	down := s.writeConfig("forge-down", "error: Internal Server Connection Error\n")
	<-time.After(outageLength / 2)
	s.Must(s.sshd.process.Stop())
	s.Must(os.Remove(down))
	<-time.After(outageLength / 2)
	s.startServer(s.sshd)
}

// restartRegistry lets nginx answer 502 for a while, and then stops it too.
func (s *soak) restartRegistry(injection) {
	for _, v := range []*server{s.registry, s.nginx} {
		s.Must(v.process.Stop())
		<-time.After(outageLength / 2)
	}
	s.startServer(s.nginx)
	s.startServer(s.registry)
}

// addWorkerWithoutHostKey repairs the worker after a while, and removes it once it has built something.
func (s *soak) addWorkerWithoutHostKey(injection) {
	s.startWorker(newWorker)
	s.WaitForWorker("p", newWorker)
	<-time.After(outageLength)
	s.giveHostKey(newWorker)
	s.runWeirUntilDone("worker unpause p " + newWorker) // ends the blame for its failures
	s.buildFirstChangeOn(newWorker, smallRepository)
	s.drainAndWipe(newWorker)
	s.runWeirUntilDone("worker forget p " + newWorker)
	s.Must(os.Remove(s.knownHostsFile(newWorker)))
	delete(s.workers, newWorker)
}

// wipesOf returns the name of a count in the ledger.
func wipesOf(worker string) string { return "wipes of " + worker }

// drainAndWipe destroys a worker at the moment when the manual allows it.
func (s *soak) drainAndWipe(worker string) {
	s.runWeirUntilDone("worker drain p " + worker)
	s.ledger.addCount(wipesOf(worker), 1)
	s.workers[worker].Kill()
	s.runShell(`findmnt -rno TARGET -R '%[1]s' | tail -n +2 | xargs -r umount; find '%[1]s' -mindepth 1 -delete`, s.disks[worker].dir)
	s.ledger.forgetDownloads(worker)
}

// restartGateways runs the manual's script. Its command tells the test when to restart the gateways, and waits for that.
func (s *soak) restartGateways(injection) {
	const restartNow = "restart now"
	script := exec.CommandContext(s.t.Context(), "timeout", fmt.Sprint(testTimeout.Seconds()), "../../../examples/ocluster/between-builds.sh",
		gatewayAddress("g1")+","+gatewayAddress("g2"), "sh", "-c", "echo "+restartNow+"; read done")
	script.Env = append(s.WeirCommand(s.AdminFile).Env, "WEIR="+s.Binary)
	input, err := script.StdinPipe()
	s.Must(err)
	output, err := script.StdoutPipe()
	s.Must(err)
	script.Stderr = script.Stdout
	s.Must(script.Start())
	var said strings.Builder
	for lines := bufio.NewScanner(output); lines.Scan(); {
		fmt.Fprintln(&said, lines.Text())
		if lines.Text() != restartNow {
			continue
		}
		for _, name := range []string{"g1", "g2"} {
			s.Must(s.gateways.processes[name].Stop())
			s.startGateway(name)
		}
		_, err := fmt.Fprintln(input)
		s.Must(err)
	}
	if err := script.Wait(); err != nil {
		s.fail("between-builds.sh: %v\n%s", err, &said)
	}
}
