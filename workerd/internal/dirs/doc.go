// Package dirs is the folder for keeping, copying and changing directories safely, although a job may have
// left links in them.
//
// Of workerd/internal, its packages may import trash, process and diskspace.
package dirs
