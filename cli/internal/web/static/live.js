"use strict";
// Keeps a page up to date: it fetches the page again and patches each data-part element that has changed. A
// part whose data-keep is unchanged is left alone, because its own script manages it.
(() => {
  const main = document.getElementById("main");
  const stale = document.getElementById("stale");
  const still = document.getElementById("still");
  let timer = 0, busy = false, paused = false;

  // fetchPage returns the page as a document, without running its scripts.
  const fetchPage = () => new Promise((done, failed) => {
    const r = new XMLHttpRequest();
    r.open("GET", location.pathname + location.search);
    r.responseType = "document";
    r.timeout = 20000;
    r.setRequestHeader("X-Weir-Live", "1");
    r.setRequestHeader("Accept", "text/html");
    r.onload = () => {
      if (r.responseXML?.getElementById("capability")) location.reload(); // signed out: the header changes too
      else if (r.status === 403) location.reload(); // no longer shared
      else if (r.status === 200 && r.responseXML) done(r.responseXML);
      else failed(new Error(r.responseXML?.querySelector("h1")?.textContent || "HTTP " + r.status));
    };
    r.onerror = r.ontimeout = () => failed(new Error("weir web does not answer"));
    r.send();
  });

  const hasSelection = (part) => {
    const s = getSelection();
    return !s.isCollapsed && part.contains(s.anchorNode);
  };

  const format = (options) => new Intl.DateTimeFormat("en-GB", options).format;
  const forms = {
    clock: format({timeStyle: "medium"}),
    date: format({day: "numeric", month: "short", hour: "2-digit", minute: "2-digit"}),
    full: format({dateStyle: "medium", timeStyle: "long"}),
  };

  // localizeTimes rewrites times in the reader's time zone.
  const localizeTimes = (page) => {
    for (const t of page.querySelectorAll("time")) {
      const at = new Date(t.dateTime);
      t.title = forms.full(at);
      if (forms[t.className]) t.textContent = forms[t.className](at);
    }
    for (const link of page.querySelectorAll("a[data-zoned]")) { // the server divides these pages into hours
      link.setAttribute("href", link.getAttribute("href") + "?utc-offset=" + -new Date().getTimezoneOffset());
    }
  };

  // nodeKey distinguishes nodes that must not be patched into each other, such as the rows of two jobs, or
  // two buttons.
  const nodeKey = (node) => {
    const link = node.matches?.("li, tr") ? node.querySelector("a") : node;
    return [node.nodeName, node.id, link?.getAttribute?.("href"), node.nodeName === "BUTTON" && node.value].join();
  };

  // patchNode makes old look like next. It reuses the elements that both have, which preserves the focus,
  // ticked boxes, open details, a screen reader's position and a click in progress.
  const patchNode = (old, next) => {
    if (old.isEqualNode(next) || old.name === "once") return;
    if (old.nodeType !== Node.ELEMENT_NODE) {
      old.data = next.data;
      return;
    }
    for (const name of new Set([...old.getAttributeNames(), ...next.getAttributeNames()])) {
      if (name === "open") continue;
      if (next.hasAttribute(name)) old.setAttribute(name, next.getAttribute(name));
      else old.removeAttribute(name);
    }
    const spare = new Map();
    for (const child of old.childNodes) spare.get(nodeKey(child))?.push(child) ?? spare.set(nodeKey(child), [child]);
    const children = [...next.childNodes].map((child) => {
      const same = spare.get(nodeKey(child))?.shift();
      if (same) patchNode(same, child);
      return same ?? child;
    });
    for (const child of [...spare.values()].flat()) child.remove();
    let at = old.firstChild;
    for (const child of children) {
      while (child !== at && at?.nodeType === Node.TEXT_NODE) { // move text rather than an element, which would lose the focus
        const text = at;
        at = at.nextSibling;
        text.remove();
      }
      if (child === at) at = at.nextSibling;
      else old.insertBefore(child, at);
    }
  };

  const parts = (page) => [...page.querySelectorAll("[data-part]")];
  const layout = (page) => parts(page).map((part) => [part.id, part.dataset.keep]).join();

  const refresh = async () => {
    if (busy) return;
    busy = true;
    try {
      const page = await fetchPage();
      if ("retry" in main.dataset) return location.reload(); // the error has cleared
      const next = page.getElementById("main");
      localizeTimes(page);
      if (layout(page) !== layout(document)) {
        main.replaceChildren(...main.querySelectorAll(".notice"), ...document.adoptNode(next).childNodes);
      } else {
        for (const part of parts(page)) {
          const old = document.getElementById(part.id);
          if (!part.dataset.keep && !hasSelection(old)) patchNode(old, part);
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
    scheduleRefresh();
  };

  const scheduleRefresh = () => {
    clearTimeout(timer);
    const every = Number(main.dataset.live);
    if (every && !document.hidden && !paused) timer = setTimeout(refresh, every);
  };

  document.addEventListener("visibilitychange", () => { if (!document.hidden && !paused && main.dataset.live) refresh(); else scheduleRefresh(); });
  document.addEventListener("weir-refresh", refresh);
  document.addEventListener("change", (e) => {
    if (e.target.id === "all") for (const box of e.target.form.querySelectorAll("[name=job]")) box.checked = e.target.checked;
  });
  if (still && main.dataset.live) {
    still.hidden = false;
    still.addEventListener("click", () => {
      still.setAttribute("aria-pressed", paused = !paused);
      scheduleRefresh();
    });
  }
  // A link to log lines survives the sign-in. The server never sees its hash, so the page adds it: to a link to
  // the form just before that is used, and to the form after a redirect.
  for (const event of ["click", "auxclick", "contextmenu"]) {
    document.addEventListener(event, (e) => {
      const link = e.target.closest?.("a[data-sign-in]");
      if (link) link.search = new URLSearchParams({next: location.pathname + location.search + location.hash});
    });
  }
  const next = document.querySelector("[name=next]");
  if (next?.value && !next.value.includes("#")) next.value += location.hash;
  localizeTimes(document);
  scheduleRefresh();
})();
