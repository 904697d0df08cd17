"""The page `/ui`. `page/` has the files for the browser, and `libraries/` the JavaScript libraries, unchanged and with
their licences."""
