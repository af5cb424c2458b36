//! What the commands that read one session have in common, whatever its kind.

use crate::{
    call::Call,
    command_plan::{Plan, Planned},
    reply::Reply,
};
use sojourn_core::{Fields, Key, Kind, Projection, View};

/// Writes what a reply says of a field from its value; `None` if there is no such field.
type TellValue = fn(&mut Reply, Option<&[u8]>);

/// Reads the session whose id is the first argument. One that does not exist has no fields.
pub fn read_fields(
    call: &Call<'_>,
    kind: Kind,
    projection: Projection,
    tell: impl FnOnce(&mut Reply, &Fields) + Send + 'static,
) -> Planned {
    Ok(Plan::view_of(kind, call.key(1)?, projection, move |reply, view| {
        tell(reply, &view.map(|view| view.fields).unwrap_or_default());
        Ok(())
    }))
}

/// Reads the field or member that the second argument names.
pub fn one_field(call: &Call<'_>, kind: Kind, tell: TellValue) -> Planned {
    let name: Box<[u8]> = call.args.at(2).into();
    let projection = Projection::Fields(vec![name.clone()]);
    read_fields(call, kind, projection, move |reply, fields| tell(reply, fields.get(&name)))
}

/// The same for all arguments from the second one on, with an array as the reply.
pub fn each_field(call: &Call<'_>, kind: Kind, tell: TellValue) -> Planned {
    let names = call.words_from(2);
    read_fields(call, kind, Projection::Fields(names.clone()), move |reply, fields| {
        reply.array(names.len());
        names.iter().for_each(|name| tell(reply, fields.get(name)));
    })
}

/// Replies with how many fields, members or elements the session has whose id is the first argument.
pub fn count_fields(call: &Call<'_>, kind: Kind) -> Planned {
    Ok(Plan::view_of(kind, call.key(1)?, Projection::Summary, |reply, view| {
        reply.count(view.map_or(0, |view| view.field_count));
        Ok(())
    }))
}

/// Reads a session of any kind. The reply is null if there is none.
pub fn read_or_null(
    key: Key,
    projection: Projection,
    tell: impl FnOnce(&mut Reply, &View) + Send + 'static,
) -> Planned {
    Ok(Plan::view(key, projection, move |reply, view| {
        match view {
            Some(view) => tell(reply, &view),
            None => reply.null(),
        }
        Ok(())
    }))
}
