//go:build linux

package packages

import (
	"fmt"
	"io"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/weirbuild/weir/cli/internal/local/weirtest"
	"github.com/weirbuild/weir/internal/s3/s3test"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/scheduler/backup"
)

const (
	bucketEndpoint = "https://own.example.org:9000"
	bucketSecret   = "the-secret-of-the-bucket"
	useBucket      = "export AWS_ACCESS_KEY_ID=weir AWS_SECRET_ACCESS_KEY=" + bucketSecret + " AWS_ENDPOINT_URL=" + bucketEndpoint + " SSL_CERT_FILE=s3.pem\n"
	purgeMachine   = "dpkg --purge weir; rm -rf /var/lib/weir-backups"
)

// bucketCluster is a cluster whose operator's machine also runs an S3 server.
type bucketCluster struct {
	*oldCluster
	certificate string // of the S3 server
}

// startBucketServer starts an S3 server with the buckets builds and backups.
func startBucketServer(c *oldCluster) bucketCluster {
	testenv.Need(c.t, "openssl", "openssl")
	c.own.run(`mkdir -p /srv/packages/s3/builds /srv/packages/s3/backups /srv/packages/metadata
		openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=s3 -addext subjectAltName=DNS:own.example.org -keyout s3.key -out s3.pem
		systemd-run --quiet --setenv ROOT_ACCESS_KEY=weir --setenv ROOT_SECRET_KEY=` + bucketSecret + ` /srv/packages/versitygw \
			--quiet --port :9000 --cert $PWD/s3.pem --key $PWD/s3.key posix --sidecar /srv/packages/metadata /srv/packages/s3`)
	c.own.await("openssl s_client -connect own.example.org:9000 </dev/null")
	return bucketCluster{c, c.own.run("cat s3.pem")}
}

// readBucketBlock returns the block of the manual's page on files that contains a text, with this test's keys and server.
func (c bucketCluster) readBucketBlock(text string) string {
	blocks := regexp.MustCompile("(?s)```[a-z]*\n(.*?)```").FindAllStringSubmatch(readText(c.t, "../../../docs/operate/files.md"), -1)
	block := blocks[slices.IndexFunc(blocks, func(b []string) bool { return strings.Contains(b[1], text) })][1]
	return strings.NewReplacer("=KEY", "=weir", "=SECRET", "="+bucketSecret, "https://s3.example.org", bucketEndpoint).Replace(block)
}

// giveKeys follows the manual to give the nodes' services the S3 credentials.
func (c bucketCluster) giveKeys(names ...string) {
	for _, name := range names {
		c.named[name].run(c.readBucketBlock("chmod") + fmt.Sprintf(`printf '%sSSL_CERT_FILE=/etc/weir/s3.pem\n' >/etc/weir/node.env
			echo '%s' >/etc/weir/s3.pem; install -D -m 600 /etc/weir/node.env /etc/weir/backup/agent.env`,
			c.readBucketBlock("AWS_ACCESS_KEY_ID"), c.certificate))
	}
}

// awaitRecorded saves snapshots as weir.snap until one has a text as often as wanted.
func awaitRecorded(own *machine, text string, count int) {
	testenv.WaitUntil(own.t, "the cluster to record "+text, func() bool {
		if _, code := own.try("rm -f weir.snap; weir snapshot save weir.snap" + asAdmin); code != 0 {
			return false
		}
		snapshot, err := backup.Open(strings.NewReader(own.run("cat weir.snap")))
		own.must(err)
		defer snapshot.Close()
		state, err := io.ReadAll(snapshot)
		own.must(err)
		return strings.Count(string(state), text) == count
	})
}

// The operator moves files and backups to a bucket. Then a node is replaced, and then all nodes are lost.
func TestSetupCarriesSettingsOver(t *testing.T) {
	testenv.ReleaseOnly(t)
	files := buildReleases(t, true)
	server := filepath.Join(filepath.Dir(files[0]), "versitygw")
	testenv.Must(t, weirtest.CopyProgram(s3test.FindProgram(t), server))
	nodes := []string{"n1", "n2", "n3"}
	c := startBucketServer(bootPlainMachines(t, append(files, server), "n1", "n2", "n3", "w1"))
	own, n3 := c.own, c.named["n3"]
	own.expect("echo ' User admin' >>/root/.ssh/config; "+createSites+" --profile default --package "+newPackage, 0, "The cluster works")

	c.giveKeys(nodes...)
	n3.run("echo 'log-budget: 5GiB' >>/etc/weir/node.yaml")
	for _, name := range nodes {
		c.named[name].run(fmt.Sprintf(`printf '%shttp-listen: "%s.example.org:7001"\n' >>/etc/weir/node.yaml
			sed -i 's|^to:.*|to: s3://backups/weir\ns3-endpoint: %s|' /etc/weir/backup/agent.yaml`, c.readBucketBlock("files-bucket"), name, bucketEndpoint))
		c.named[name].run("systemctl restart weir-server")
		own.await("weir raft may-stop " + name + " --votes-only" + asAdmin)
	}
	awaitRecorded(own, ".example.org:7001", 3)
	job := strings.TrimSpace(own.run("weir submit --connect weir-cluster/ci.cap --pool linux --detach --artifact file 2>/dev/null -- sh -c 'echo kept >file'"))
	own.run("weir job wait " + job + asAdmin + "; find /srv/packages/s3/builds -type f ! -name .probe | grep .")

	// The status tells what the leader knows after the wait for a frozen node, and not before it.
	own.run("weir raft transfer n1" + asAdmin)
	n3.run("systemctl kill --signal STOP weir-server")
	own.run("weir status" + asAdmin + " >log; cat log; ! grep -E 'last heard by the leader [0-2][.]' log")
	n3.run("systemctl kill --signal KILL weir-server")

	// While n3 is dead, the other nodes get another budget.
	n3.run(purgeMachine)
	for _, name := range nodes[:2] {
		c.named[name].run("echo 'files-budget: 3GiB' >>/etc/weir/node.yaml; systemctl restart weir-server")
	}
	awaitRecorded(own, "3GiB", 2)
	said := own.expect(replaceNode, 2, "Nothing has been changed")
	t.Log(said)
	checkSays(t, said, "files-budget: 3GiB (as on the other nodes", "does NOT get", "/etc/weir/backup/agent.env", "needs keys for files-bucket")
	n3.run("[ ! -e /usr/bin/weir ]")
	c.giveKeys("n3")
	c.checkCarriedOver(own.expect(replaceNode, 0, "The cluster works"), "n3")

	n3.run(purgeMachine)
	c.giveKeys("n3")
	own.run("cp weir-cluster/n3.setup weir-cluster/backup-agent.cap .; cp -L " + newPackage + " new.deb")
	for _, file := range []string{"n3.setup", "backup-agent.cap", "new.deb"} {
		own.copyTo(n3, file)
	}
	c.checkCarriedOver(n3.run("dpkg --install new.deb; chmod 600 n3.setup *.cap; weir setup apply n3.setup; weir setup apply backup-agent.cap"), "n3")

	own.run("weir raft may-stop n1 --wait 1m" + asAdmin)
	awaitRecorded(own, "3GiB", 3)
	own.run(useBucket + "weir snapshot save s3://backups/weir/last.snap" + asAdmin)
	for _, name := range nodes {
		c.named[name].expect("journalctl >/tmp/journal; grep -rlF "+bucketSecret+" /tmp/journal /var/lib/weir", 1, "")
		c.named[name].run(purgeMachine)
	}
	own.run("weir tls cert create --dir weir-cluster/tls --name n1 --host n1.example.org --valid 1s")
	own.await("! " + restoreCluster + " </dev/null >log 2>&1; grep 'have expired' log")
	said = own.run("cat log")
	t.Log(said)
	own.run(regexp.MustCompile("weir tls cert create [^`]*").FindString(said))

	said = own.expect(restoreCluster+" </dev/null", 2, "the answer was not yes")
	t.Log(said)
	checkSays(t, said, "does NOT get", "The cluster has files in a bucket")
	c.giveKeys("n1")
	said = own.expect(restoreCluster+" </dev/null", 2, "the answer was not yes")
	t.Log(said)
	checkSays(t, said, "all nodes need keys for it", "The cluster has files in a bucket")
	c.giveKeys(nodes...)
	own.run("ls /srv/packages/s3/backups/weir >old-snapshots")
	said = own.expect(useBucket+sshCommand+"n1 n2 n3 --restore s3://backups/weir --yes", 0, "survives the loss of any zone")
	checkSays(t, said, "the newest snapshot is s3://backups/weir/")
	c.checkCarriedOver(said, nodes...)
	own.await("weir job download " + job + " out --connect weir-cluster/ci.cap; grep kept out/file")
	own.run("ls /srv/packages/s3/backups/weir/*.snap | grep -vFf old-snapshots")

	// Without keys, weir setup apply starts the node without the bucket, as release 0.7.0 does.
	awaitRecorded(own, "s3://builds/weir", 3)
	own.run("weir raft may-stop n3 --wait 1m" + asAdmin)
	n3.run(purgeMachine)
	said = n3.run("dpkg --install new.deb; weir setup apply n3.setup")
	t.Log(said)
	checkSays(t, said, "does NOT get", "files-bucket: s3://builds/weir (the machine has no keys")
	n3.run("systemctl is-active weir-server; ! grep files-bucket /etc/weir/node.yaml")
}

// checkCarriedOver checks the named machines after a set-up that has printed said.
func (c bucketCluster) checkCarriedOver(said string, names ...string) {
	c.t.Log(said)
	checkSays(c.t, said, "files-bucket: s3://builds/weir", "log-budget: 5GiB", "to: s3://backups/weir")
	if strings.Contains(said, "warning") || strings.Contains(said, "/var/lib/weir-backups") {
		c.t.Error("it warns, or says that the snapshots stay on the node")
	}
	for _, name := range names {
		checkSays(c.t, c.named[name].run("cat /etc/weir/node.yaml"), "zone:", "files-bucket: s3://builds/weir", "files-budget: 3GiB")
		c.named[name].run("! ls /var/lib/weir-backups/*.snap")
		c.own.run("openssl s_client -connect " + name + ".example.org:7001 </dev/null")
	}
	c.named["n3"].run("grep -x 'log-budget: 5GiB' /etc/weir/node.yaml")
}

// A cluster of release 0.7.0 has not recorded its nodes' settings, and n3 is lost before it runs a later release.
func TestSetupWithoutRecordedSettings(t *testing.T) {
	testenv.ReleaseOnly(t)
	const zones = " --zone fra=n1 --zone ams=n2 --zone lon=n3"
	c := bootPlainMachines(t, buildReleases(t, false), "n1", "n2", "n3")
	own := c.own
	c.restoreRecording("zones-0.7.0", "weir", "n1", "n2")
	c.awaitReadyWorkers("1")
	own.run("echo ' User admin' >>/root/.ssh/config")
	c.named["n1"].run("echo 'log-budget: 5GiB' >>/etc/weir/node.yaml")
	said := own.expect(replaceNode, 0, "The cluster works")
	t.Log(said)
	checkSays(t, said, "has not told what settings node n3 had", "log-budget: 5GiB")
	c.named["n3"].run("grep -x 'log-budget: 5GiB' /etc/weir/node.yaml; grep '^zone:.*lon' /etc/weir/node.yaml")

	// weir.snap is a part of the recording.
	c.named["n1"].run("systemctl disable --now --quiet weir-worker; find /var/lib/weir-worker -mindepth 1 -delete")
	for _, m := range c.named {
		m.run(emptyMachine)
	}
	own.expect(restoreCluster+" --yes", 2, "it needs a zone")
	checkSays(t, own.run(restoreCluster+" --yes --worker n2"+zones), "The snapshot lacks the nodes' settings", "restored the snapshot")
}
