//go:build linux

package web_test

import (
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/chromedp/cdproto/network"
	"github.com/chromedp/chromedp"

	"github.com/weirbuild/weir/cli/internal/web"
	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/scheduler/clustertest"
)

// signInWithForm waits for the sign-in form, submits it, and waits for the next page.
func (w *world) signInWithForm(with capability.Capability) {
	w.t.Helper()
	w.waitUntilTrue(`document.getElementById("capability")`)
	eval[bool](w, fmt.Sprintf(`document.getElementById("capability").value = %q, true`, with.Reveal()))
	w.click("main button")
	w.waitForText("Sign out")
}

// browserCookies returns the cookies that the browser sends to the current page.
func (w *world) browserCookies() (cookies []string) {
	w.t.Helper()
	got, err := chromedp.Call(w.browser, network.GetCookies, network.GetCookiesParams{})
	w.must(err)
	for _, c := range got.Cookies {
		cookies = append(cookies, c.Name+"="+c.Value)
	}
	return cookies
}

// testSignIns checks that a second sign-in ends the first, that a tab from before it can sign out, and that none
// of this affects another site on the same host.
func testSignIns(w *world, ci capability.Capability) {
	at, _ := w.serve(web.Options{Capability: ci, BaseURL: ownAddress})
	checkCopy := func(what string, cookies []string, want int) {
		w.t.Helper()
		code, _, _ := w.newVisitor(at).request("/jobs", nil, func(r *http.Request) {
			r.Host = r.URL.Host
			r.Header.Set("Cookie", strings.Join(cookies, "; "))
		})
		if code != want {
			w.t.Errorf("%s: status %d, want %d", what, code, want)
		}
	}
	w.open(at + "/jobs?before=1") // this page does not refresh itself
	w.signInWithForm(ci)
	first := w.browserCookies()
	checkCopy("the first sign-in", first, http.StatusOK)

	tab := *w
	ctx, closeTab := chromedp.NewContext(w.browser)
	tab.browser = ctx
	w.must(chromedp.Do(ctx, chromedp.Navigate(at+"/sign-in")))
	tab.signInWithForm(w.Admin)
	closeTab()
	second := w.browserCookies()
	checkCopy("the first sign-in after the second", first, http.StatusSeeOther)
	checkCopy("the second sign-in", second, http.StatusOK)

	w.click(".who button")
	w.waitForValue("location.pathname", "/sign-in")
	checkCopy("the second sign-in after a sign-out in the older tab", second, http.StatusSeeOther)
	w.open(at + "/jobs")
	w.waitUntilTrue(`document.getElementById("capability")`)

	w.open("/jobs")
	w.waitForText("Sign out")
}

// testManyLocalSites checks that the cookies of local sites do not pile up. It uses the name localhost, whose
// cookies are apart from those of 127.0.0.1.
func testManyLocalSites(w *world) {
	var sites []string
	for range 12 {
		at, link := w.serve(web.Options{Capability: w.Admin})
		sites = append(sites, strings.Replace(at, "127.0.0.1", "localhost", 1))
		w.open(strings.Replace(link, "127.0.0.1", "localhost", 1))
	}
	if n := len(w.browserCookies()); n != 10 {
		w.t.Errorf("the browser has %d cookies, want 10", n)
	}
	w.open(sites[2])
	w.waitForText("Sign out")
	w.open("about:blank")
}

// testPublicAfterSignIn checks that a visitor who signs in as another client still gets a public job's pages and
// badges, with no more in them than before.
func testPublicAfterSignIn(w *world, ci capability.Capability) {
	spec := clustertest.Job("say", "for everybody\n")
	spec.CacheHint = "public"
	id := w.submit(ci, spec)
	w.waitForCompleteLog(id)
	waiting := w.submit(ci, unrunnableJob(""))
	at, _ := w.serve(web.Options{Capability: w.Admin, BaseURL: ownAddress, PublicJobs: true})
	job := fmt.Sprint("/job/", id)
	read := func() (answers []string) {
		for _, path := range []string{job + ".json", job + "/log", job + "/find?q=everybody", job + "/badge.svg",
			"/hint/public/badge.svg", "/hint/public/badge.svg?client=ci", "/hint/public.json"} {
			answers = append(answers, eval[string](w, fmt.Sprintf(`fetch(%q).then(async (r) => r.status + " " + await r.text())`, path)))
		}
		return answers
	}
	w.open(at + "/sign-in")
	before := read()
	w.signInWithForm(w.NewClient("visitor"))
	if after := read(); !slices.Equal(after, before) || slices.ContainsFunc(after, func(a string) bool { return !strings.HasPrefix(a, "200 ") }) {
		w.t.Errorf("before the sign-in: %q\nafter it: %q", before, after)
	}
	w.open(fmt.Sprint(at, "/jobs?q=", id))
	w.waitForValue(logText, "for everybody")
	w.open(at + "/jobs?client=ci")
	w.waitUntilTrue(fmt.Sprintf(`document.getElementById("job-%d")`, id))
	w.open(fmt.Sprint(at, "/job/", waiting))
	w.waitForText("Waiting: no worker has started it yet")
	w.waitUntilTrue(`!document.getElementById("cancel")`)
	w.open("about:blank")
}
