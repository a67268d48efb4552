// Package mtls makes and checks the certificates of a cluster: its certificate authority, the
// certificates of its nodes, and TLS 1.3 configurations for both ends of every connection.
//
// A peer is accepted only if its certificate is valid now, is signed by the cluster's authority,
// names the dialled host, and, for servers, has the node role. Nodes have the authority's
// certificate; clients know only its [Pin]. Changed files are read again, so certificates and
// authorities can be replaced without a restart. [Explain] turns every refusal into a sentence that
// says what to do.
//
// There is no plain text, no TLS below 1.3, and no way to skip a check. The package knows no
// tokens: the layers above decide who may do what.
package mtls
