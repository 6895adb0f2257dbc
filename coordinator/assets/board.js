// Keeps a page current: countdowns, copy buttons and fresh sections.

/** Votes and health change without a new entry in the log, so some pages also poll. */
const POLL_MS = 3000;
const SLOW_POLL_MS = 15000;
const PAGE_TIMEOUT_MS = 30000;

const page = document.body.dataset;
let clockOffset = Number(page.now) - Date.now();
let lastUpdate = Date.now();
let isPaused = false;
let isLost = false;
let title = document.title;

function spanText(ms) {
  const seconds = Math.floor(ms / 1000);
  const [minutes, hours, days] = [60, 3600, 86400].map((unit) => Math.floor(seconds / unit));
  if (days > 0) return `${days}d ${hours % 24}h`;
  if (hours > 0) return `${hours}h ${minutes % 60}m`;
  return minutes > 0 ? `${minutes}m ${seconds % 60}s` : `${seconds}s`;
}

function setText(element, text) {
  if (element.textContent !== text) element.textContent = text;
}

function tick() {
  const now = Date.now() + clockOffset;
  for (const time of document.querySelectorAll("time[data-ms]")) {
    const ahead = Number(time.dataset.ms) - now;
    setText(time.firstElementChild, ahead > 0 ? `in ${spanText(ahead)}` : `${spanText(-ahead)} ago`);
  }
}

function showBanner() {
  const banner = document.getElementById("lost");
  const since = `This page shows the state of ${new Date(lastUpdate + clockOffset).toISOString().slice(0, 19)}Z.`;
  const notices = [
    isLost && `No coordinator answers. ${since} Run quorate doctor for the cause.`,
    isPaused && `Updates are paused. ${since}`,
  ];
  setText(banner, notices.filter(Boolean).join(" "));
  banner.hidden = banner.textContent === "";
  // The title carries the verdict, which must not outlive its updates.
  if (isLost) document.title = "No coordinator answers · Quorate";
  else document.title = isPaused ? "Updates are paused · Quorate" : title;
}

const FOCUSABLE = "a, button, summary";
const withoutRunningTimes = (section) => section.innerHTML.replace(/(<time [^>]*><span>)[^<]*/g, "$1");
const sections = new Map([...document.querySelectorAll("[data-live]")].map((it) => [it, withoutRunningTimes(it)]));

/** Replaces the sections that changed, keeping the focus and open details. */
function replaceSections(fresh) {
  for (const [section, known] of sections) {
    const next = fresh.getElementById(section.id);
    if (next === null || withoutRunningTimes(next) === known) continue;
    sections.set(section, withoutRunningTimes(next));
    const focused = [...section.querySelectorAll(FOCUSABLE)].indexOf(document.activeElement);
    const open = [...section.querySelectorAll("details")].map((details) => details.open);
    section.replaceChildren(...next.childNodes);
    for (const [at, details] of section.querySelectorAll("details").entries()) details.open = open[at] ?? false;
    section.querySelectorAll(FOCUSABLE)[focused]?.focus({ preventScroll: true });
  }
}

async function reload() {
  try {
    const response = await fetch(location.href, { signal: AbortSignal.timeout(PAGE_TIMEOUT_MS) });
    const fresh = new DOMParser().parseFromString(await response.text(), "text/html");
    isLost = !response.ok;
    if (isLost || isPaused) return;
    const { now, certified, origin, refresh } = fresh.body.dataset;
    // Another deployment or a recovered log now has this address.
    if (origin !== page.origin) location.reload();
    Object.assign(page, { certified, refresh });
    [clockOffset, lastUpdate] = [Number(now) - Date.now(), Date.now()];
    title = fresh.title;
    replaceSections(fresh);
    tick();
  } catch {
    isLost = true;
  }
}

let events;
let hasNews = false;
let wake = () => {};

function announce() {
  hasNews = true;
  wake();
}

/** Streams new entries while the page is watched. A browser has only six connections to a server. */
function follow() {
  events?.close();
  if (isPaused || document.hidden) return;
  events = new EventSource(`/events?from=${page.certified}`);
  events.addEventListener("message", (event) => {
    document.body.dispatchEvent(new CustomEvent("entry", { detail: Number(event.lastEventId) }));
    announce();
  });
}

async function keepCurrent() {
  for (;;) {
    showBanner();
    page.ready = "";
    do {
      await new Promise((resume) => {
        wake = () => setTimeout(resume, 250);
        const isChecking = document.querySelector(".badge[data-state=checking]") !== null;
        // A hidden tab polls too, for its title.
        const isUrgent = !document.hidden && (page.refresh === "always" || isLost || isChecking);
        setTimeout(resume, hasNews ? 250 : isUrgent ? POLL_MS : SLOW_POLL_MS);
      });
      hasNews = false;
    } while (isPaused);
    await reload();
    showBanner();
    if (events?.readyState === EventSource.CLOSED) follow();
  }
}

async function copyCommand(button) {
  const code = button.previousElementSibling;
  try {
    await navigator.clipboard.writeText(code.textContent);
    button.textContent = "Copied";
  } catch {
    getSelection().selectAllChildren(code);
    button.textContent = "Selected";
  }
  setTimeout(() => setText(button, "Copy"), 2000);
}

function startBoard() {
  const resume = () => {
    follow();
    announce();
  };
  document.addEventListener("click", ({ target }) => target.matches("[data-copy]") && copyCommand(target));
  document.addEventListener("visibilitychange", resume);
  document.getElementById("pause").addEventListener("click", ({ target }) => {
    isPaused = !isPaused;
    target.setAttribute("aria-pressed", isPaused);
    showBanner();
    resume();
  });
  for (const link of document.querySelectorAll("nav a")) {
    if (link.pathname === location.pathname) link.setAttribute("aria-current", "page");
  }
  setInterval(tick, 1000);
  follow();
  keepCurrent();
}

startBoard();
