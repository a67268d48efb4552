// Package grpcconn tunes the connections that carry gRPC: it sends TLS records together, keeps slow
// links alive with receipts, and has the sizes of flow-control windows.
//
// It imports only the standard library.
package grpcconn
