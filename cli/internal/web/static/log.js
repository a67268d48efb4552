"use strict";
// Shows a log in parts. The page holds the lines around the viewport; the rest are gaps that are filled when
// they scroll into view. It follows the log as it grows.
(() => {
  const pageLines = 400, maxRows = 12000;

  const element = (name, className, text) => {
    const e = document.createElement(name);
    if (className) e.className = className;
    if (text !== undefined) e.textContent = text;
    return e;
  };
  const numberOf = (row) => Number(row.id.slice(1));
  const isRow = (e) => e && e.classList.contains("l");
  const isGap = (e) => e && e.classList.contains("gap");
  const visibleSibling = (e, way) => { do e = e[way]; while (e?.hidden); return e; }; // skips hidden ones
  const formatLineCount = (n) => n === 1 ? "1 line" : `${n.toLocaleString("en").replaceAll(",", "\u202f")} lines`;
  const formatDuration = (ms) => {
    const s = Math.floor(ms / 1000), two = (n) => String(n).padStart(2, "0");
    if (ms < 10000) return `${(ms / 1000).toFixed(1)}s`;
    if (s < 60) return `${s}s`;
    return s < 3600 ? `${Math.floor(s / 60)}m${two(s % 60)}s` : `${Math.floor(s / 3600)}h${two(Math.floor(s / 60) % 60)}m`;
  };

  class Log {
    constructor(pane) {
      this.pane = pane;
      this.url = pane.dataset.url;
      this.attempt = pane.dataset.attempt;
      this.total = Number(pane.dataset.total);
      this.ended = pane.dataset.ended === "true";
      this.lastAt = Number(pane.dataset.last); // when the last line was written
      this.stepItems = document.querySelector("#steps ol").children; // with the line, kind and time of each step
      this.steps = [...this.stepItems].map((item) => Number(item.dataset.line)); // the first line of each step
      this.foldAll = null; // fold all steps but the last, or none; null: as the build asks
      this.foldOverrides = new Map(); // steps that the reader folded or unfolded, by first line
      this.errorLine = 0;
      this.found = [];
      this.matchIndex = -1;
      this.gapObserver = new IntersectionObserver((all) => all.forEach((e) => e.isIntersecting && this.fillGap(e.target)), {root: pane, rootMargin: "300px"});
      this.stopped = new AbortController();
      const on = (target, event, f) => target?.addEventListener(event, f, {signal: this.stopped.signal});
      const button = (id, f) => { const b = document.getElementById(id); if (b) { b.hidden = false; on(b, "click", f); } };
      on(pane, "click", (e) => this.onClick(e));
      on(pane, "keydown", (e) => this.onKeyDown(e));
      on(window, "hashchange", () => this.goToHash());
      on(document, "visibilitychange", () => document.hidden ? this.closeStream() : this.follow());
      on(document.getElementById("search"), "submit", (e) => { e.preventDefault(); this.search(e.submitter?.id === "before" ? -1 : 1); });
      button("top", () => this.goToLine(1));
      button("end", () => this.goToEnd());
      on(document.getElementById("before"), "click", () => this.search(-1));
      on(document.getElementById("after"), "click", () => this.search(1));
      on(document.getElementById("times"), "click", (e) => e.target.setAttribute("aria-pressed", pane.classList.toggle("times")));
      on(document.getElementById("fold"), "click", (e) => {
        this.foldAll = !this.hasFoldedSteps();
        this.foldOverrides.clear();
        this.preserveScroll(() => this.decorateRows());
      });
      const menu = document.getElementById("steps");
      on(menu, "click", (e) => {
        const link = e.target.closest("a");
        if (!link || e.ctrlKey || e.metaKey) return;
        e.preventDefault();
        menu.open = false;
        this.selectLines(link.hash);
        this.goToHash();
      });
      on(document, "click", (e) => {
        const link = e.target.closest("#failure a");
        if (!link || e.ctrlKey || e.metaKey) return;
        e.preventDefault();
        this.selectLines(link.hash);
        this.goToHash();
      });
      on(menu, "keydown", (e) => { if (e.key === "Escape") { menu.open = false; menu.firstElementChild.focus(); } });
      document.getElementById("times").hidden = !pane.querySelector(".w");
      this.addSteps([]);
      this.decorateRows();
      const asked = new URLSearchParams(location.search);
      if (location.hash.startsWith("#L")) this.goToHash();
      else if (!asked.has("from") && !asked.has("q")) pane.scrollTop = pane.scrollHeight;
      this.noteFailure(!location.hash && !asked.has("from") && !asked.has("q"));
      pane.querySelectorAll(".gap").forEach((g) => this.gapObserver.observe(g));
      this.wasAtEnd = this.atEnd(); // keep the end in view when the pane is resized
      on(pane, "scroll", () => { this.wasAtEnd = this.atEnd(); });
      new ResizeObserver(() => { if (this.wasAtEnd) pane.scrollTop = pane.scrollHeight; }).observe(pane);
      this.paneTop = pane.offsetTop;
      this.follow();
    }

    // noteRefresh runs after the rest of the page has changed. A late box, such as "First error", pushes the pane
    // down. The lines of a link then stay in view, and so does the end of a build that the reader has followed.
    noteRefresh() {
      const isFollowing = "running" in this.pane.dataset && this.wasAtEnd;
      this.noteFailure(this.wasAtEnd && !isFollowing && !location.hash);
      if (this.pane.offsetTop > this.paneTop && (isFollowing || this.selectedRange())) {
        if (this.wasAtEnd) this.pane.scrollTop = this.pane.scrollHeight;
        this.pane.scrollIntoView({block: "nearest"});
      }
      this.paneTop = this.pane.offsetTop;
    }

    // noteFailure opens the step in which the build failed, once the page names the line, and may go there.
    noteFailure(go) {
      const failure = document.getElementById("failure");
      if (!failure || this.errorLine) return;
      this.errorLine = Number(failure.dataset.line);
      this.isError = "error" in failure.dataset;
      this.preserveScroll(() => this.decorateRows());
      if (go && this.isError) this.goToLine(this.errorLine, true).catch((e) => this.showStatus(e.message));
      else if (go) this.pane.scrollTop = this.pane.scrollHeight;
    }

    atEnd() { return this.pane.scrollHeight - this.pane.scrollTop - this.pane.clientHeight < 60; }

    stop() {
      this.stopped.abort();
      this.gapObserver.disconnect();
      this.closeStream();
    }

    fetchJSON(what, query) {
      return fetch(`${this.url}/${what}?` + new URLSearchParams({attempt: this.attempt, ...query}), {signal: this.stopped.signal})
        .then(async (r) => {
          if (r.ok) return r.json();
          throw new Error(r.status === 503 ? "The cluster does not answer" : (await r.text()).trim());
        });
    }

    showStatus(text) { document.getElementById("logend").textContent = text; }

    createRow(line) {
      const row = element("div", "l");
      row.id = `L${line.n}`;
      row.classList.toggle("gone", Boolean(line.hidden));
      row.classList.toggle("own", Boolean(line.own));
      const n = element("a", "n", line.n);
      n.href = this.linkTo(`#L${line.n}`);
      n.tabIndex = -1;
      row.append(n);
      if (line.t) {
        row.append(element("span", "w", new Date(line.t * 1000).toLocaleTimeString("en-GB")));
        document.getElementById("times").hidden = false;
      }
      const text = element("span", "t");
      for (const [classes, piece, url] of line.s || []) {
        if (url) text.append(Object.assign(element("a", classes, piece), {href: url, rel: "noreferrer nofollow"}));
        else text.append(classes ? element("span", classes, piece) : piece);
      }
      if (line.cut) text.append(element("em", "", " the rest of this line is in the raw log"));
      row.append(text);
      return row;
    }

    createGap(from, to) {
      const gap = element("a", "gap");
      this.setGapRange(gap, from, to);
      this.gapObserver.observe(gap);
      return gap;
    }

    setGapRange(gap, from, to) {
      gap.dataset.from = from;
      gap.dataset.to = to;
      gap.textContent = `${formatLineCount(to - from + 1)}: show`;
      const address = new URL(location.href);
      address.hash = "";
      address.searchParams.set("from", from);
      gap.href = address.pathname + address.search;
    }

    // preserveScroll runs change without moving the visible lines.
    preserveScroll(change) {
      const top = this.pane.getBoundingClientRect().top;
      const still = [...this.pane.children].find((e) => isRow(e) && e.getBoundingClientRect().bottom > top);
      const was = still?.getBoundingClientRect().top;
      change();
      if (still?.isConnected) this.pane.scrollTop += still.getBoundingClientRect().top - was;
    }

    // fillGap loads the part of a gap that is next to the visible lines.
    async fillGap(gap) {
      if (gap.dataset.busy || !gap.isConnected) return;
      gap.dataset.busy = "1";
      const from = Number(gap.dataset.from), to = Number(gap.dataset.to);
      const above = isRow(visibleSibling(gap, "nextElementSibling")) && !(isRow(visibleSibling(gap, "previousElementSibling")) && gap.getBoundingClientRect().top > this.pane.getBoundingClientRect().top + 50);
      const [first, count] = this.rangeToLoad(from, to, above);
      try {
        const part = await this.fetchJSON("lines", {from: first, count});
        this.preserveScroll(() => this.insertLines(gap, part.lines));
      } catch (e) {
        if (!this.stopped.signal.aborted) this.showStatus(`${e.message}; click on the missing lines to try again.`);
        return;
      } finally {
        delete gap.dataset.busy;
      }
      if (gap.isConnected) { // it may still be in view
        this.gapObserver.unobserve(gap);
        this.gapObserver.observe(gap);
      }
    }

    // rangeToLoad returns the first line of a gap to load, and how many. For a folded step it loads only the
    // first line.
    rangeToLoad(from, to, above) {
      const at = this.stepOf(above ? to : from), next = this.steps[at + 1];
      if (this.isFolded(at)) {
        if (above || from === this.steps[at]) return [Math.max(this.steps[at], from), 1];
        if (next <= to) return [next, this.isFolded(at + 1) ? 1 : Math.min(pageLines, to - next + 1)];
      }
      const first = above ? Math.max(to - pageLines + 1, from) : from;
      return [first, Math.min(pageLines, to - first + 1)];
    }

    // insertLines puts lines into their gap, and leaves gaps for the lines that are still missing.
    insertLines(gap, lines) {
      const from = Number(gap.dataset.from), to = Number(gap.dataset.to);
      lines = lines.filter((l) => l.n >= from && l.n <= to);
      if (!lines.length || !gap.isConnected) return;
      const last = lines.at(-1).n;
      gap.before(...(lines[0].n > from ? [this.createGap(from, lines[0].n - 1)] : []), ...lines.map((l) => this.createRow(l)));
      if (last < to) this.setGapRange(gap, last + 1, to);
      else { this.gapObserver.unobserve(gap); gap.remove(); }
      this.decorateRows();
    }

    // appendLines adds new lines, and replaces partial lines that have grown.
    appendLines(part) {
      const pane = this.pane, atEnd = this.atEnd();
      const empty = pane.querySelector("[data-empty]");
      const first = !this.total;
      pane.querySelector("[data-early]")?.remove();
      if (part.lines.length) empty?.remove();
      else if (empty) empty.textContent = part.done ? "The build wrote nothing." : "The build has written nothing yet.";
      for (const line of part.lines) {
        const old = document.getElementById(`L${line.n}`);
        if (old) { old.replaceWith(this.createRow(line)); continue; }
        const last = pane.lastElementChild;
        if (isGap(last)) this.setGapRange(last, Number(last.dataset.from), Math.max(line.n, Number(last.dataset.to)));
        else {
          const after = isRow(last) ? numberOf(last) : 0;
          if (line.n > after + 1) {
            if (after) last.remove(); // it may have been partial
            pane.append(this.createGap(Math.max(after, 1), line.n - 1));
          }
          if (line.n > after) pane.append(this.createRow(line));
        }
      }
      this.total = part.total;
      this.hasGrownSinceSearch = true;
      this.lastAt = part.last || 0;
      this.showStatus(part.why || "");
      this.addSteps(part.steps || []);
      this.decorateRows();
      if (atEnd || first) {
        this.trimOldRows();
        pane.scrollTop = pane.scrollHeight;
      }
      if (first && this.isError && !location.hash) this.goToLine(this.errorLine);
      if (first) this.goToHash(); // the page was loaded before the log was indexed
    }

    // trimOldRows removes the oldest lines from the page when there are too many.
    trimOldRows() {
      const rows = this.pane.querySelectorAll(".l");
      if (rows.length <= maxRows) return;
      const first = this.pane.firstElementChild, last = numberOf(rows[rows.length - maxRows / 2]) - 1;
      for (const e of [...this.pane.children]) {
        if (isRow(e) ? numberOf(e) > last : Number(e.dataset.from) > last) break;
        if (e !== first || isRow(e)) e.remove();
      }
      if (isGap(first)) this.setGapRange(first, 1, last);
      else this.pane.prepend(this.createGap(1, last));
    }

    follow() {
      if (this.source || this.ended || document.hidden || this.stopped.signal.aborted) return;
      const from = Math.max(this.total, 1); // the last line may be partial
      this.source = new EventSource(`${this.url}/follow?attempt=${this.attempt}&from=${from}`);
      this.source.onmessage = (e) => this.appendLines(JSON.parse(e.data));
      this.source.addEventListener("end", () => {
        this.ended = true;
        this.closeStream();
        document.dispatchEvent(new Event("weir-refresh"));
      });
      const again = (why) => {
        this.closeStream();
        this.showStatus(`${why}; trying again.`);
        setTimeout(() => this.follow(), 2000);
      };
      this.source.addEventListener("trouble", (e) => again(e.data));
      // Browsers reconnect automatically, but not after an error page, such as a proxy's.
      this.source.onerror = (e) => e.target.readyState === EventSource.CLOSED && again("The log cannot be followed now");
    }

    closeStream() {
      this.source?.close();
      this.source = null;
    }

    async goToLine(line, onlyInPane) {
      line = Math.min(Math.max(line, 1), Math.max(this.total, 1));
      const at = this.stepOf(line);
      if (this.isFolded(at) && (line !== this.steps[at] || this.selectedRange()?.[0] === line)) {
        this.foldOverrides.set(this.steps[at], false);
        this.decorateRows();
      }
      const row = () => document.getElementById(`L${line}`);
      const gap = () => [...this.pane.querySelectorAll(".gap")].find((g) => Number(g.dataset.from) <= line && line <= Number(g.dataset.to));
      for (const before of [pageLines / 4, 0]) { // a response has fewer lines if they are long
        if (row() || !gap()) break;
        const part = await this.fetchJSON("lines", {from: Math.max(line - before, Number(gap().dataset.from)), count: pageLines});
        if (gap()) this.insertLines(gap(), part.lines); // the gap may have changed meanwhile
      }
      let shown = row();
      while (shown?.classList.contains("gone")) shown = shown.nextElementSibling; // what has overwritten it
      const linesAbove = 3;
      if (shown && onlyInPane) this.pane.scrollTop += shown.getBoundingClientRect().top - this.pane.getBoundingClientRect().top - linesAbove * shown.offsetHeight;
      else shown?.scrollIntoView({block: line === 1 ? "start" : "center"});
    }

    async goToEnd() {
      await this.goToLine(this.total);
      this.pane.scrollTop = this.pane.scrollHeight;
    }

    // selectedRange returns the lines that the URL names, as #L120 or #L120-L140.
    selectedRange() {
      const m = /^#L(\d+)(?:-L(\d+))?$/.exec(location.hash);
      if (!m) return null;
      const a = Number(m[1]), b = Number(m[2] || m[1]);
      return [Math.min(a, b), Math.max(a, b)];
    }

    // linkTo returns a link to lines. It names the attempt, because a later attempt has other lines.
    linkTo(hash) { return `?attempt=${this.attempt}${hash}`; }

    selectLines(hash) { history.replaceState(null, "", this.linkTo(hash)); }

    goToHash() {
      const lines = this.selectedRange();
      if (!lines) return;
      this.selectLines(location.hash);
      this.goToLine(lines[0]).then(() => this.decorateRows()).catch((e) => this.showStatus(e.message));
    }

    // stepOf returns the index of the step that contains a line, or -1 if the line precedes all steps.
    stepOf(line) { return this.steps.findLastIndex((first) => first <= line); }

    kindOf(at) { return this.stepItems[at]?.dataset.kind; }

    isFolded(at) {
      const kind = this.kindOf(at), isLast = at === this.steps.length - 1;
      if (!kind || kind === "end") return false;
      const hasError = this.steps[at] <= this.errorLine && (isLast || this.errorLine < this.steps[at + 1]);
      return this.foldOverrides.get(this.steps[at]) ?? (!isLast && (this.foldAll ?? (kind === "folded" && !hasError)));
    }

    // hasFoldedSteps reports whether the button for all steps would open them.
    hasFoldedSteps() { return this.foldAll ?? this.steps.some((_, at) => this.kindOf(at) === "folded" && this.isFolded(at)); }

    // durationOf returns how long a step took, or "" if the log has no times.
    durationOf(at) {
      const began = Number(this.stepItems[at].dataset.at), ended = Number(this.stepItems[at + 1]?.dataset.at ?? this.lastAt);
      return began && ended ? formatDuration(Math.max(ended - began, 0)) : "";
    }

    // decorateRows highlights selected and matching lines and step headers, and hides folded steps.
    decorateRows() {
      const lines = this.selectedRange(), found = new Set(this.found);
      this.pane.style.setProperty("--digits", Math.max(String(this.total).length, 3));
      document.getElementById("fold").setAttribute("aria-pressed", this.hasFoldedSteps());
      let at = -1, folded = false;
      for (const e of this.pane.children) {
        if (!isRow(e) && !isGap(e)) continue;
        const n = isRow(e) ? numberOf(e) : Number(e.dataset.from), to = isRow(e) ? n : Number(e.dataset.to);
        while (this.steps[at + 1] <= n) folded = this.isFolded(++at);
        const first = this.steps[at], end = this.steps[at + 1] ?? this.total + 1;
        e.hidden = n > first && to < end && folded;
        if (isGap(e)) continue;
        e.classList.toggle("chosen", Boolean(lines) && n >= lines[0] && n <= lines[1] || n === this.found[this.matchIndex]);
        e.classList.toggle("hit", found.has(n));
        e.classList.toggle("error", Boolean(this.isError) && n === this.errorLine);
        if (n === first && this.kindOf(at) !== "end") this.decorateStepHeader(e, folded, end - n - 1, this.durationOf(at));
      }
    }

    // decorateStepHeader marks a row as the header of a step with `more` further lines.
    decorateStepHeader(row, folded, more, took) {
      row.classList.add("step");
      row.dataset.more = [folded && more > 0 && formatLineCount(more), took].filter(Boolean).join(", ");
      if (more < 1) return;
      const button = row.querySelector(".fold") || row.appendChild(element("button", "fold"));
      button.type = "button";
      button.setAttribute("aria-label", `${formatLineCount(more)} of this step`);
      button.setAttribute("aria-expanded", !folded);
    }

    onClick(e) {
      const fold = e.target.closest(".fold");
      if (fold) {
        this.foldOverrides.set(numberOf(fold.parentElement), fold.getAttribute("aria-expanded") === "true");
        this.decorateRows();
        return;
      }
      const link = e.target.closest("a");
      if (!link || e.ctrlKey || e.metaKey) return;
      if (isGap(link)) {
        e.preventDefault();
        this.fillGap(link);
      } else if (link.className === "n") { // shift-click extends the selection to this line
        e.preventDefault();
        const n = numberOf(link.parentElement), lines = this.selectedRange();
        const hash = e.shiftKey && lines ? `#L${Math.min(lines[0], n)}-L${Math.max(lines[0], n)}` : `#L${n}`;
        this.selectLines(hash);
        this.decorateRows();
      }
    }

    // onKeyDown handles the keys that work while the log has the focus.
    onKeyDown(e) {
      if (e.target !== this.pane || e.ctrlKey || e.metaKey || e.altKey) return;
      const act = {Home: () => this.goToLine(1), End: () => this.goToEnd(), "/": () => document.getElementById("q").focus()}[e.key];
      if (act) {
        e.preventDefault();
        act();
      }
    }

    // search goes to the next match, or to the previous one if way is -1. It asks the server again if the text
    // is new or the log has grown.
    async search(way) {
      const text = document.getElementById("q").value, out = document.getElementById("found");
      const current = text === this.lastQuery ? this.found[this.matchIndex] : undefined;
      if (text !== this.lastQuery || this.hasGrownSinceSearch) {
        this.lastQuery = text;
        this.hasGrownSinceSearch = false;
        out.textContent = text && "searching";
        try {
          const r = text ? await this.fetchJSON("find", {q: text}) : {lines: [], text: ""};
          this.found = r.lines;
          this.matchIndex = -1;
          out.textContent = this.foundText = r.text;
        } catch (e) {
          out.textContent = e.message;
          this.lastQuery = null;
          return;
        }
        for (const id of ["before", "after"]) document.getElementById(id).hidden = this.found.length < 2;
      }
      if (this.found.length) {
        const next = way > 0 ? this.found.findIndex((n) => n > current) : this.found.findLastIndex((n) => n < current);
        const wrapped = way > 0 ? 0 : this.found.length - 1;
        this.matchIndex = next < 0 ? wrapped : next;
        out.textContent = this.found.length > 1 ? `${this.matchIndex + 1} of ${this.foundText}` : this.foundText;
        await this.goToLine(this.found[this.matchIndex]);
      }
      this.decorateRows();
    }

    // addSteps adds new steps to the menu.
    addSteps(steps) {
      const menu = document.getElementById("steps");
      for (const s of steps) {
        if (s.Line <= this.steps.at(-1)) continue;
        const item = element("li"), link = element("a", "", s.Title);
        link.href = this.linkTo(`#L${s.Line}`);
        item.append(link, " ", element("span", "note nums"));
        Object.assign(item.dataset, {line: s.Line, kind: s.Kind, at: s.At || 0});
        item.hidden = s.Kind === "end";
        menu.lastElementChild.append(item);
        this.steps.push(s.Line);
      }
      this.steps.forEach((_, at) => { this.stepItems[at].lastElementChild.textContent = this.durationOf(at); });
      menu.hidden = document.getElementById("fold").hidden = !this.steps.length;
      this.pane.classList.toggle("stepped", !menu.hidden);
    }
  }

  let log = null;
  const start = () => {
    const pane = document.getElementById("log");
    if (log?.pane === pane) return log.noteRefresh();
    log?.stop();
    log = pane?.dataset.url ? new Log(pane) : null;
  };
  document.addEventListener("weir-parts", start);
  start();
})();
