// Package process is the folder for starting, limiting and measuring processes.
//
// Of workerd/internal, its packages may import only diskspace.
package process
