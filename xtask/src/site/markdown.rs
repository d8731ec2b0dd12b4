//! What is in a Markdown page: its headings and links.

use std::{collections::BTreeSet, ops::Range};

use pulldown_cmark::{Event, Options, Parser, Tag, TagEnd};

/// A page.
pub(super) struct Page {
    text: String,
    headings: BTreeSet<String>,
    title: Option<String>,
    first_sentence: String,
    links: Vec<Link>,
}

/// A link or an image.
pub(super) struct Link {
    pub(super) url: String,
    pub(super) is_picture: bool,
    /// Where the URL starts in the text of the page.
    start: usize,
}

impl Page {
    pub(super) fn new(text: String) -> Self {
        let mut page = Self {
            headings: BTreeSet::new(),
            title: None,
            first_sentence: String::new(),
            links: Vec::new(),
            text: String::new(),
        };
        let mut heading: Option<String> = None;
        let mut is_first = false;
        for (event, range) in parse(&text) {
            match event {
                Event::Start(Tag::Heading { .. }) => heading = Some(String::new()),
                Event::End(TagEnd::Heading(_)) => page.add_heading(heading.take().unwrap_or_default()),
                Event::Start(Tag::Paragraph) => is_first = page.first_sentence.is_empty(),
                Event::End(TagEnd::Paragraph) => is_first = false,
                Event::Start(Tag::Link { dest_url, .. }) => page.add_link(&text, range, &dest_url, false),
                Event::Start(Tag::Image { dest_url, .. }) => page.add_link(&text, range, &dest_url, true),
                Event::Text(part) | Event::Code(part) => match &mut heading {
                    Some(heading) => heading.push_str(&part),
                    None if is_first => page.first_sentence.push_str(&part),
                    None => {}
                },
                Event::SoftBreak if is_first => page.first_sentence.push(' '),
                _ => {}
            }
        }
        if let Some((sentence, _)) = page.first_sentence.split_once(". ") {
            page.first_sentence = format!("{sentence}.");
        }
        // A picture can be in a link, whose URL comes later.
        page.links.sort_by_key(|link| link.start);
        page.text = text;
        page
    }

    /// Adds a link. `range` is its position in the text. The URL is the last part of it.
    fn add_link(&mut self, text: &str, range: Range<usize>, url: &str, is_picture: bool) {
        if let Some(at) = text[range.clone()].rfind(url) {
            self.links.push(Link { url: url.to_owned(), is_picture, start: range.start + at });
        }
    }

    /// Adds the name by which links find a heading, as mdBook and GitHub make it.
    fn add_heading(&mut self, text: String) {
        let kept = text.trim().chars().filter(|char| char.is_alphanumeric() || " -_".contains(*char));
        let name: String = kept.map(|char| if char == ' ' { '-' } else { char.to_ascii_lowercase() }).collect();
        let taken = (1..).map(|number| format!("{name}-{number}"));
        let mut names = std::iter::once(name.clone()).chain(taken);
        let free = names.find(|name| !self.headings.contains(name)).unwrap_or(name);
        self.headings.insert(free);
        self.title.get_or_insert(text);
    }

    pub(super) fn headings(&self) -> &BTreeSet<String> {
        &self.headings
    }

    /// The first heading.
    pub(super) fn title(&self) -> Option<&str> {
        self.title.as_deref()
    }

    /// The first sentence that is not in a heading.
    pub(super) fn first_sentence(&self) -> &str {
        &self.first_sentence
    }

    pub(super) fn links(&self) -> &[Link] {
        &self.links
    }

    /// The text, in which links lead to where `change` says. `None` keeps a link.
    pub(super) fn with_links(&self, mut change: impl FnMut(&Link) -> Option<String>) -> String {
        let mut text = String::new();
        let mut copied = 0;
        for link in &self.links {
            let Some(url) = change(link) else { continue };
            text += &self.text[copied..link.start];
            text += &url;
            copied = link.start + link.url.len();
        }
        text + &self.text[copied..]
    }
}

pub(super) fn parse(text: &str) -> impl Iterator<Item = (Event<'_>, Range<usize>)> {
    Parser::new_ext(text, Options::ENABLE_TABLES).into_offset_iter()
}
