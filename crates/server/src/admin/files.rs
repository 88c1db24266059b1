//! The files of the live picture, which are part of the program. They hold nothing about a server, so they need no token.

/// The content security policy: the browser runs and loads only these files, and refuses to treat any text as markup.
pub const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; \
    base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'";

/// One file.
#[derive(Debug, PartialEq, Eq)]
pub struct File {
    /// Its path on the admin port.
    pub path: &'static str,
    /// Its media type.
    pub content_type: &'static str,
    /// Its content.
    pub text: &'static str,
}

const SCRIPT: &str = "text/javascript; charset=utf-8";

/// All files.
pub static FILES: [File; 5] = [
    File { path: "/", content_type: "text/html; charset=utf-8", text: include_str!("page/index.html") },
    File { path: "/page.css", content_type: "text/css; charset=utf-8", text: include_str!("page/page.css") },
    File { path: "/page.js", content_type: SCRIPT, text: include_str!("page/page.js") },
    File { path: "/icon.svg", content_type: "image/svg+xml", text: include_str!("page/icon.svg") },
    File {
        path: "/uplot.js",
        content_type: SCRIPT,
        // uPlot's licence must come with every copy.
        text: concat!(
            "/*\n",
            include_str!("page/uplot/LICENSE"),
            "\n*/\n",
            include_str!("page/uplot/uPlot.iife.min.js")
        ),
    },
];

#[cfg(test)]
mod tests {
    use sha2::{Digest, Sha256};

    #[test]
    fn the_chart_library_is_the_release_that_the_list_of_dependencies_names() {
        let hash = Sha256::digest(include_str!("page/uplot/uPlot.iife.min.js"));
        let digits: String = hash.iter().map(|byte| format!("{byte:02x}")).collect();
        assert!(include_str!("../../../../DEPENDENCIES.md").contains(&digits));
    }
}
