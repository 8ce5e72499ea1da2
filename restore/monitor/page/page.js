"use strict";

// A button copies its command. Without TLS there is no navigator.clipboard; the command is selected in any case.
for (const button of document.querySelectorAll(".command button")) {
  button.hidden = false;
  button.onclick = async () => {
    const code = button.previousElementSibling;
    getSelection().selectAllChildren(code);
    const copied = document.execCommand("copy") ||
      await navigator.clipboard?.writeText(code.textContent).then(() => true, () => false);
    for (const other of document.querySelectorAll(".command button")) other.textContent = "Copy";
    button.textContent = copied ? "Copied" : "Selected";
  };
}

// patch makes a node equal to a fresh one. Nodes that have not changed stay, and with them the selection, the focus,
// what is typed and what is opened. data-key identifies a node whose neighbours come and go.
function patch(old, fresh) {
  if (old.isEqualNode(fresh)) return;
  if (!old.attributes) {
    old.data = fresh.data;
    return;
  }
  for (const name of new Set([...old.getAttributeNames(), ...fresh.getAttributeNames()])) {
    if (fresh.hasAttribute(name)) old.setAttribute(name, fresh.getAttribute(name));
    else if (name !== "open") old.removeAttribute(name);
  }
  const key = node => node.nodeName + (node.dataset?.key ?? ""), rest = [...old.childNodes];
  for (const child of [...fresh.childNodes]) {
    const i = (child.dataset?.key ? rest : rest.slice(0, 1)).findIndex(node => key(node) === key(child));
    if (i < 0) {
      old.insertBefore(child, rest[0] ?? null);
    } else {
      rest.splice(0, i).forEach(node => node.remove());
      patch(rest.shift(), child);
    }
  }
  rest.forEach(node => node.remove());
}

const pause = 10000, lost = document.getElementById("lost"), icon = document.querySelector("link");
let last = new Date(), timer, asked = 0;

// expire shows that the page is out of date, also in its tab.
function expire() {
  lost.hidden = false;
  document.title = "Out of date - " + location.host;
  icon.href = lost.dataset.icon;
  const headline = document.querySelector("header.OK h1");
  if (headline) headline.textContent = "Cannot determine whether all is well";
}

// renew gets the page as it is now. A page that has slept, in the history or with its computer, expires until then.
async function renew() {
  const turn = ++asked;
  clearTimeout(timer);
  if (Date.now() - last > 3 * pause) expire();
  try {
    const url = location.origin + location.pathname; // without a password, which fetch refuses
    const answer = await fetch(url, {cache: "no-store", signal: AbortSignal.timeout(pause)});
    const page = new DOMParser().parseFromString(await answer.text(), "text/html");
    if (turn !== asked) return;
    if (!answer.ok || !page.getElementById("lost")) throw new Error(answer.status);
    document.title = page.title;
    icon.href = page.querySelector("link").href;
    patch(document.querySelector("main"), page.querySelector("main"));
    patch(lost, page.getElementById("lost")); // hides it, with the time of this refresh
    last = new Date();
  } catch {
    if (turn !== asked) return;
    expire();
  }
  timer = setTimeout(renew, pause);
}

if (lost) { // the status page; a search stays as it is
  document.documentElement.className = "live";
  timer = setTimeout(renew, pause);
  addEventListener("pageshow", event => event.persisted && renew());
  document.addEventListener("visibilitychange", () => document.hidden || renew());
}
