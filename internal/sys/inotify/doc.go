// Package inotify parses the events of Linux's inotify.
package inotify
