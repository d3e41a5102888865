# Zensical's settings for the documentation site. scripts/docs_site.py adds the navigation.
site_name: Queen
site_description: A durable, transactional message broker with a partition per entity and its history as a table
use_directory_urls: false
extra_css: [site.css]

theme:
  font: false  # the site loads nothing from other hosts
  logo: repository/web/src/logo.svg
  favicon: repository/web/src/logo.svg
  features: [content.code.copy, content.tabs.link, navigation.footer, navigation.sections, navigation.tabs]
  palette:
    - {media: "(prefers-color-scheme: light)", scheme: default, toggle: {icon: lucide/moon, name: Dark theme}}
    - {media: "(prefers-color-scheme: dark)", scheme: slate, toggle: {icon: lucide/sun, name: Light theme}}

markdown_extensions:
  - tables
  - pymdownx.highlight
  - pymdownx.superfences
  - pymdownx.tabbed: {alternate_style: true}
  - toc: {permalink: true}
