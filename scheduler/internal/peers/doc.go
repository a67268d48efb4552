// Package peers keeps this node's gRPC connections to the other members.
//
// Every connection uses mutual TLS, and every call carries the cluster's id. A
// connection lasts as long as its address belongs to a member, and is retried at
// least every second. The package does not choose among members and does not repeat
// calls: only the caller knows whether a repeat is safe.
package peers
