//! The macro that turns the rows of [`super::table`] into the fields of `Options` and the entries of `OPTIONS`.

macro_rules! options {
    (@support Works($topic:ident)) => { Support::Works(Topic::$topic) };
    (@support NoEffect($why:ident)) => { Support::NoEffect(NoEffect::$why) };
    (@support Lacks($feature:ident)) => { Support::Lacks(Missing::$feature) };
    ($(
        $(#[doc = $doc:literal])*
        $field:ident: $type:ty = $default:expr, $name:literal $(| $alias:literal)*, $mutability:ident, $support:ident($detail:ident)
        $(, unit $unit:literal)? $(, hook $hook:ident)? $(, marks [$($mark:ident),+])?;
    )*) => {
        /// All settings, one field an option.
        #[derive(Clone, Debug)]
        pub struct Options {
            $($(#[doc = $doc])* pub $field: $type,)*
        }

        impl Default for Options {
            fn default() -> Self {
                Self { $($field: $default,)* }
            }
        }

        /// The table, in the order in which `CONFIG REWRITE` appends lines.
        pub static OPTIONS: &[OptionSpec] = &[$(OptionSpec {
            name: $name,
            aliases: &[$($alias),*],
            field: stringify!($field),
            description: concat!($($doc),*).trim_ascii(),
            mutability: Mutability::$mutability,
            support: options!(@support $support($detail)),
            form: <$type as OptionValue>::FORM,
            unit: [$($unit,)?].first().copied(),
            hook: [$(Hook::$hook,)? Hook::Nothing][0],
            marks: &[$($(Mark::$mark),+)?],
            show: |c| OptionValue::show(&c.options.$field),
            as_set: |c| OptionValue::as_set(&c.options.$field),
            parse: |c, words| OptionValue::parse(&mut c.options.$field, words),
            lines: |c, name| OptionValue::lines(&c.options.$field, name),
            takes_many: || OptionValue::takes_many(&Options::default().$field),
            choices: <$type as OptionValue>::choices,
            copy: |from, to| to.options.$field.clone_from(&from.options.$field),
        },)*];
    };
}
pub(super) use options;
