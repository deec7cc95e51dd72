// Before anything is drawn: the colours that somebody has chosen in this browser.
try {
  const theme = localStorage.getItem("pollux.theme");
  if (theme === "light" || theme === "dark") document.documentElement.dataset.theme = theme;
} catch {
  // The colours of the system are used.
}
