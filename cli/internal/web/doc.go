// Package web serves the web pages: what runs, why a job waits, and build logs.
//
// It stores nothing, and calls the cluster only with a capability (proto/client). It shows whatever
// users wrote as text, and puts no capability into a URL, a page or a log. The server renders the
// pages (pages/*.html), and they work without scripts. The scripts in static/ refresh them and load
// long logs in parts. Browsers load nothing from other sites.
//
// cli/internal/web/logview reads the logs, cli/internal/web/term shows their lines.
package web
