"use strict";
// Keeps the parts of a page fresh: it loads the page again and replaces each part that has
// changed. A part with the same data-keep stays, since its own script looks after it.
(() => {
  const main = document.getElementById("main");
  const stale = document.getElementById("stale");
  let timer = 0, busy = false;

  // load gives the page as a document: its scripts do not run.
  const load = () => new Promise((done, failed) => {
    const r = new XMLHttpRequest();
    r.open("GET", location.pathname + location.search);
    r.responseType = "document";
    r.timeout = 20000;
    r.setRequestHeader("X-Weir-Live", "1");
    r.setRequestHeader("Accept", "text/html");
    r.onload = () => r.status === 200 && r.responseXML ? done(r.responseXML) : failed(new Error(r.responseXML?.querySelector("h1")?.textContent || "HTTP " + r.status));
    r.onerror = r.ontimeout = () => failed(new Error("weir web does not answer"));
    r.send();
  });

  const copying = (part) => {
    const s = getSelection();
    return !s.isCollapsed && part.contains(s.anchorNode);
  };

  // replace puts a new part in the place of the old one, and leaves the focus where it was.
  const replace = (old, part) => {
    const focused = old.contains(document.activeElement) ? document.activeElement : null;
    const same = focused && (focused.id ? `#${CSS.escape(focused.id)}` : focused.getAttribute("href") && `a[href="${CSS.escape(focused.getAttribute("href"))}"]`);
    for (const d of old.querySelectorAll("details[open]")) part.querySelector(`#${CSS.escape(d.id)}`)?.setAttribute("open", "");
    for (const box of old.querySelectorAll("input[type=checkbox]:checked")) {
      const next = part.querySelector(`input[value="${CSS.escape(box.value)}"]`);
      if (next) next.checked = true;
    }
    old.replaceWith(part);
    if (same) part.querySelector(same)?.focus({preventScroll: true});
  };

  const refresh = async () => {
    if (busy) return;
    busy = true;
    try {
      const page = await load();
      const next = page.getElementById("main");
      if (page.querySelectorAll("[data-part]").length !== document.querySelectorAll("[data-part]").length) {
        main.replaceChildren(...document.adoptNode(next).childNodes);
      } else {
        for (const part of page.querySelectorAll("[data-part]")) {
          const old = document.getElementById(part.id);
          if (!old || copying(old) || old.isEqualNode(part) || part.dataset.keep && old.dataset.keep === part.dataset.keep) continue;
          replace(old, document.adoptNode(part));
        }
      }
      document.title = page.title;
      main.dataset.live = next.dataset.live || "";
      stale.textContent = "";
      document.dispatchEvent(new Event("weir-parts"));
    } catch (e) {
      stale.textContent = `Out of date: ${e.message}. Trying again.`;
    }
    busy = false;
    plan();
  };

  const plan = () => {
    clearTimeout(timer);
    const every = Number(main.dataset.live);
    if (every && !document.hidden) timer = setTimeout(refresh, every);
  };

  document.addEventListener("visibilitychange", () => { if (!document.hidden && main.dataset.live) refresh(); else plan(); });
  document.addEventListener("weir-refresh", refresh);
  plan();
})();
