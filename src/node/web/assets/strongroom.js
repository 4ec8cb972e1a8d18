// Every page works without this script. It adds buttons to copy a command, and to copy and print the key. It deletes
// the key once the stylesheet has hidden it.

/** @param {HTMLElement} button
 * @param {Element} source */
function offerToCopy(button, source) {
  const label = button.textContent;
  button.hidden = false;
  button.addEventListener("click", async () => {
    try {
      await navigator.clipboard.writeText(source.textContent);
      button.textContent = button.dataset.copied ?? label;
      setTimeout(() => button.replaceChildren(label), 2000);
    } catch {
      // The browser does not allow it: Ctrl+C copies the selection.
      getSelection()?.selectAllChildren(source);
    }
  });
}

for (const command of document.querySelectorAll(".command code")) {
  if (command.nextElementSibling instanceof HTMLElement) offerToCopy(command.nextElementSibling, command);
}

const [whole, copyButton, printButton] = ["whole", "copy", "print"].map((id) => document.getElementById(id));
if (whole && copyButton && printButton) {
  offerToCopy(copyButton, whole);
  printButton.hidden = false;
  printButton.addEventListener("click", () => print());
}

function forget() {
  whole?.replaceChildren();
  for (const part of document.querySelectorAll(".secret")) part.remove();
}
addEventListener("animationend", ({ animationName }) => animationName === "leave" && forget());
addEventListener("pagehide", forget);
