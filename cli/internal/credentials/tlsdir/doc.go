// Package tlsdir keeps the directory of the cluster's CA: it issues and revokes certificates, rotates
// the CA, and updates the copies of shared files in the nodes' directories.
package tlsdir
