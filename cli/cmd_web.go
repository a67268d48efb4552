package cli

import (
	"fmt"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"os/signal"
	"runtime"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/cmdline"
	"github.com/weirbuild/weir/cli/internal/web"
)

// webOptions are the flags of weir web.
type webOptions struct {
	web.Options
	listen    string
	noBrowser bool
	cert, key string
	proxies   []string
	keyFile   string
}

func newWeb(e *cmdenv.Env) *cobra.Command {
	var o webOptions
	c := &cobra.Command{
		Use: "web", Short: "Show the cluster and its logs in a browser",
		Long: "Show pools, jobs and live build logs in a browser. weir web can run on any machine that reaches a node.\n\n" +
			"Without --base-url, it serves only you: it prints a link that works once, opens it in your browser, and what you " +
			"do there is done with your capability.\n\n" +
			"With --base-url, it serves others at that address, usually behind a proxy with TLS. Visitors sign in with their own " +
			"capability, which decides what they see and may change. They stay signed in when weir web restarts, until the " +
			"file of --session-key-file is deleted or replaced. Visitors admitted by --public-jobs, --public or --user-header " +
			"use the capability of --connect, and cannot change anything: give it a read capability.\n\n" +
			"Each flag is also a key of the --config file and an environment variable: --base-url is base-url in the file and " +
			"WEIR_BASE_URL in the environment. WEIR_LISTEN and WEIR_CONNECT count only together with --config, and WEIR_CONFIG " +
			"never, because they may be meant for a node or a worker.\n\n" +
			"For scripts: /job/ID/log is a log as text, and /job/ID/log?follow=1 follows it. /job/ID.json and /job/ID/badge.svg " +
			"show the state of a job, /hint/HINT.json?client=NAME and /hint/HINT/badge.svg?client=NAME that of the client's last job " +
			"with a cache hint that finished and was not cancelled. " +
			"Scripts sign in with the header \"Authorization: Bearer CAPABILITY\".",
		Example: "  weir web\n" +
			"  weir web --connect read.cap --base-url https://ci.example.org\n" +
			"  weir web --config /etc/weir/web.yaml",
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error { return o.run(c, e) },
	}
	e.AddClientFlags(c)
	f := c.Flags()
	f.StringVar(&o.listen, "listen", "127.0.0.1:7080", "`host:port` to listen on")
	f.BoolVar(&o.noBrowser, "no-browser", false, "print the link, but do not open it")
	f.StringVar(&o.BaseURL, "base-url", "", "`URL` at which others find the pages, e.g. https://ci.example.org")
	f.StringVar(&o.keyFile, "session-key-file", "", "`file` with the key that protects sign-ins; created if it is missing "+
		"(default: "+sessionKeyName+" in $STATE_DIRECTORY or ~/.local/state/weir)")
	f.BoolVar(&o.PublicJobs, "public-jobs", false, "let everyone read jobs, their logs and their artifacts, and nothing else")
	f.BoolVar(&o.Public, "public", false, "let everyone read all pages, including the audit and the nodes' addresses")
	f.StringVar(&o.UserHeader, "user-header", "",
		"trust this `header` of a proxy for the user's name, and give read access, e.g. X-Forwarded-User")
	f.StringSliceVar(&o.proxies, "proxy", []string{"127.0.0.0/8", "::1/128"},
		"`networks` of the proxies that may send --user-header and X-Forwarded-For")
	f.StringVar(&o.cert, "tls-cert", "", "certificate `file`, to serve TLS; required unless --listen is on this machine only")
	f.StringVar(&o.key, "tls-key", "", "key `file` of --tls-cert")
	cmdline.AddConfigFlag(f)
	setFlagSections(c,
		"For yourself", "connect http-proxy listen no-browser",
		"For others", "base-url session-key-file public-jobs public user-header proxy tls-cert tls-key",
	)
	return c
}

// run checks the settings, and serves the web pages until it is interrupted. An address that other machines can
// reach requires TLS. Without --base-url, the pages are for the local user, who gets a link that works once.
func (o *webOptions) run(c *cobra.Command, e *cmdenv.Env) error {
	if err := cmdline.LoadSettings(c.Flags(), webEnvironment(os.Environ(), c.Flags().Changed(cmdline.ConfigFlag))); err != nil {
		return cmdenv.UsageError("%w", err)
	}
	host, _, err := net.SplitHostPort(o.listen)
	ip, _ := netip.ParseAddr(host)
	local := host == "localhost" || ip.IsLoopback()
	servesOthers := !local || o.admitsOthers() || o.cert != ""
	switch {
	case err != nil:
		return cmdenv.UsageError("--listen %q: want host:port", o.listen)
	case (o.cert == "") != (o.key == ""):
		return cmdenv.UsageError("--tls-cert and --tls-key must be given together")
	case o.Public && o.PublicJobs:
		return cmdenv.UsageError("--public publishes everything, and --public-jobs only jobs: give one of them")
	case o.BaseURL == "" && servesOthers:
		return cmdenv.UsageError("to serve others, also give --base-url: the address at which they find the pages")
	case !local && o.cert == "":
		return cmdenv.UsageError("--listen %s can be reached from other machines: "+
			"give --tls-cert and --tls-key, or listen on 127.0.0.1 behind a proxy", o.listen)
	}
	for _, text := range o.proxies {
		n, err := netip.ParsePrefix(text)
		if err != nil {
			return cmdenv.UsageError("--proxy %q: want a network such as 10.0.0.0/8", text)
		}
		o.Proxies = append(o.Proxies, n)
	}
	if o.Capability, err = e.LoadCapability(); err != nil {
		return err
	}
	if o.HTTPProxy, err = e.ProxyURL(); err != nil {
		return err
	}
	o.Agent = "weir/" + Version
	warnings, err := o.openSignIns()
	if err != nil {
		return err
	}
	o.Warn = func(err error) { e.PrintStatus("warning: %v", err) }
	s, err := web.New(o.Options)
	if err != nil {
		return cmdenv.UsageError("%w", err)
	}
	defer s.Close()
	ctx, stop := signal.NotifyContext(c.Context(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	// Ignore SIGHUP only with --config. Without it, weir web should end when its terminal closes.
	if c.Flags().Changed(cmdline.ConfigFlag) {
		defer cmdenv.IgnoreSIGHUP(func() { e.PrintStatus("ignored SIGHUP: restart weir web to apply changed settings") })()
	}
	l, err := net.Listen("tcp", o.listen)
	if err != nil {
		return fmt.Errorf("%w: is weir web running already? --listen 127.0.0.1:0 takes any free port", err)
	}
	if o.BaseURL != "" {
		e.PrintStatus("serving %s on %s", strings.TrimRight(o.BaseURL, "/"), l.Addr())
	} else {
		link := s.StartURL(l.Addr().String())
		e.PrintStatus("open %s (works once; Ctrl-C ends weir web)", link)
		if !o.noBrowser {
			openBrowser(link)
		}
	}
	for _, w := range append(warnings, o.listPublicWarnings()...) {
		o.Warn(w)
	}
	return s.Serve(ctx, l, o.cert, o.key)
}

// openBrowser opens link in the user's browser. It ignores failures, because the link has also been
// printed.
func openBrowser(link string) {
	program := map[string][]string{"darwin": {"open"}, "windows": {"rundll32", "url.dll,FileProtocolHandler"}}[runtime.GOOS]
	if program == nil {
		program = []string{"xdg-open"}
	}
	cmd := exec.Command(program[0], append(program[1:], link)...)
	if cmd.Start() == nil {
		// Reap the opener, which exits after it has passed the link to the browser.
		go func() { _ = cmd.Wait() }()
	}
}
