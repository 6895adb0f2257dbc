// Keeps a page current: badges, countdowns, copy buttons and fresh sections.
import { demand, step } from "./crypto.js";
import { TooFewApprovals } from "./decision.js";
import { ServedLog, checkSecureContext, verdict } from "./trust.js";
import { startVerifier } from "./verify.js";

/** Votes and health change without a new entry in the log, so some pages also poll. */
const POLL_MS = 3000;
const SLOW_POLL_MS = 15000;
const PAGE_TIMEOUT_MS = 30000;

const page = document.body.dataset;
const servedLog = new ServedLog();
const verifiedDecisions = new Map();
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
    servedLog.notice,
  ];
  setText(banner, notices.filter(Boolean).join(" "));
  banner.hidden = banner.textContent === "";
  // The title carries the verdict, which must not outlive its updates.
  if (isLost) document.title = "No coordinator answers · Quorate";
  else document.title = isPaused ? "Updates are paused · Quorate" : title;
}

/** Verifies a decision once. A failure is tried again after the next update. */
async function decisionAt(index) {
  if (!verifiedDecisions.has(index)) verifiedDecisions.set(index, await servedLog.decision(index));
  return verifiedDecisions.get(index);
}

async function badgeVerdict(shown, decision) {
  const { index, cluster, token, proposal, approvers } = await decision;
  const signed = { index: `${index}`, cluster, token, kind: proposal.kind, target: proposal.target };
  await step("page", () => {
    for (const [key, value] of Object.entries(signed)) demand(shown[key] === value, `the signed ${key} is ${value}`);
    demand(shown.voter === "" || approvers.has(shown.voter), "this vote is not in the decision");
  });
  return verdict();
}

let wholeLog;

/** The charter alone does not say whose agents have lost their vote. The whole log does. */
async function verdictByLog(error, index) {
  if (wholeLog === undefined || wholeLog.size <= index) {
    wholeLog = { size: Number(page.certified), walk: servedLog.walk().catch(() => undefined) };
  }
  if (!((await wholeLog.walk)?.tree.size > index)) return verdict(error);
  const detail = `By the charter alone ${error.message}. The whole log is valid.`;
  return { state: "unpinned", text: "◐ valid only without the dead members' votes", detail };
}

function showBadge(badge, { state, text, detail }) {
  badge.dataset.state = state;
  setText(badge, detail ? `${text} (${detail})` : text);
}

async function checkBadges() {
  const badges = [...document.querySelectorAll(".badge[data-index]")];
  for (const badge of badges.filter((it) => it.dataset.state === "unchecked")) {
    showBadge(badge, { state: "checking", text: "… checking" });
  }
  try {
    checkSecureContext();
    if (badges.length > 0) await servedLog.sync(BigInt(page.epoch));
  } catch (error) {
    for (const badge of badges) showBadge(badge, verdict(error));
    return;
  }
  const decisions = new Map();
  for (const badge of badges) {
    const { index } = badge.dataset;
    if (!decisions.has(index)) decisions.set(index, decisionAt(index));
    try {
      showBadge(badge, await badgeVerdict(badge.dataset, decisions.get(index)));
    } catch (error) {
      showBadge(badge, error instanceof TooFewApprovals ? await verdictByLog(error, Number(index)) : verdict(error));
    }
  }
}

const FOCUSABLE = "a, button, summary";
const withoutRunningTimes = (section) => section.innerHTML.replace(/(<time [^>]*><span>)[^<]*/g, "$1");
const sections = new Map([...document.querySelectorAll("[data-live]")].map((it) => [it, withoutRunningTimes(it)]));

/** Replaces the sections that changed, keeping the focus, open details and known verdicts. */
function replaceSections(fresh) {
  for (const [section, known] of sections) {
    const next = fresh.getElementById(section.id);
    if (next === null || withoutRunningTimes(next) === known) continue;
    sections.set(section, withoutRunningTimes(next));
    const focused = [...section.querySelectorAll(FOCUSABLE)].indexOf(document.activeElement);
    const open = [...section.querySelectorAll("details")].map((details) => details.open);
    const facts = (badge) => JSON.stringify({ ...badge.dataset, state: "" });
    const settled = new Map([...section.querySelectorAll(".badge[data-index]")].map((it) => [facts(it), it]));
    for (const badge of next.querySelectorAll(".badge[data-index]")) {
      if (settled.has(facts(badge))) badge.replaceWith(settled.get(facts(badge)).cloneNode(true));
    }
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
    const { now, certified, epoch, origin, pin, refresh } = fresh.body.dataset;
    // Another process or a recovered log now has this address.
    if (origin !== page.origin || pin !== page.pin) location.reload();
    Object.assign(page, { certified, epoch, refresh });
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
    if (!isLost) await checkBadges();
    showBanner();
    page.ready = "";
    do {
      await new Promise((resume) => {
        wake = () => setTimeout(resume, 250);
        // A hidden tab polls too, for its title.
        const isUrgent = !document.hidden && (page.refresh === "always" || isLost);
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

if (document.getElementById("pin-form") !== null) startVerifier();
if ("offline" in page) page.ready = "";
else startBoard();
