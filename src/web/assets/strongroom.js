// Every page works without this script. It adds buttons to copy and print the key, and deletes the key once the
// stylesheet has hidden it.

const [whole, copyButton, printButton] = ["whole", "copy", "print"].map((id) => document.getElementById(id));
if (whole && copyButton && printButton) {
  const label = copyButton.textContent;
  copyButton.hidden = printButton.hidden = false;
  printButton.addEventListener("click", () => print());
  copyButton.addEventListener("click", async () => {
    try {
      await navigator.clipboard.writeText(whole.textContent);
      copyButton.textContent = copyButton.dataset.copied ?? label;
      setTimeout(() => copyButton.replaceChildren(label), 2000);
    } catch {
      // The browser does not allow it: Ctrl+C copies the selection.
      getSelection()?.selectAllChildren(whole);
    }
  });
}

function forget() {
  whole?.replaceChildren();
  for (const part of document.querySelectorAll(".secret")) part.remove();
}
addEventListener("animationend", ({ animationName }) => animationName === "leave" && forget());
addEventListener("pagehide", forget);
