// Package web serves the web pages: what runs, why a job waits, and build logs.
//
// It calls the cluster only with a capability (proto/client). It escapes all text that
// users wrote, and never puts a capability in a URL, a page or a log. Pages are rendered on the server
// (pages/*.html) and work without scripts. The scripts in static/ refresh them and load long logs in parts.
// Browsers load nothing from other sites.
//
// Package logview reads the logs, and cli/internal/term renders their lines. Package signins makes the cookies.
package web
