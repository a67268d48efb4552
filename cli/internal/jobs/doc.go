// Package jobs is the folder for finding, showing, following and repeating jobs. The commands and the web
// pages share its packages.
//
// Of cli/internal, its packages may import cmdenv and ui.
package jobs
