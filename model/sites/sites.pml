/*
 * Rule 44: a member resumes by a former replication ID exactly when its log is a prefix of the primary's.
 *
 * A log is a sequence of entries, and each entry is the epoch whose primary wrote it. An epoch stands for that primary's replication ID.
 * The model allows more than the protocol does: any prefix of any primary's log may win the next epoch.
 */

#ifndef EPOCHS
#define EPOCHS 4
#endif
#ifndef LENGTH
#define LENGTH 6
#endif
/* With 1, a primary may be of an earlier release, which passes the list on unchanged. */
#ifndef EARLIER
#define EARLIER 0
#endif

#define None 0
#define ForEver 1       /* a former ID is accepted beyond its end */
#define OneShort 2      /* a former ID is accepted for one entry less than it covers */
#define OnlyLast 3      /* a winner keeps only the ID before its own, as Redis does */
#define AnyEpoch 4      /* a winner ends the listed ID although another primary has written since */
#ifndef FAULT
#define FAULT None
#endif

typedef Log {
    byte length;
    byte entry[LENGTH];
    /* The list in this epoch's records: the last primary that has named itself, and where each former primary's stream ends. */
    byte current;
    byte end[EPOCHS + 1];
    bool is_listed[EPOCHS + 1];
};

Log logs[EPOCHS + 1];
byte latest = 1;

inline win(from, length, is_earlier) {
    latest++;
    /* The winner's last record is that of the epoch of its last entry. */
    last = logs[from].entry[length - 1];
    for (i : 0 .. length - 1) { logs[latest].entry[i] = logs[from].entry[i] }
    logs[latest].entry[length] = latest;
    logs[latest].length = length + 1;
    if
    :: FAULT != OnlyLast ->
        for (i : 1 .. EPOCHS) { logs[latest].end[i] = logs[last].end[i]; logs[latest].is_listed[i] = logs[last].is_listed[i] }
    :: else
    fi;
    if
    :: is_earlier -> logs[latest].current = logs[last].current
    :: else ->
        if
        :: logs[last].current == last || FAULT == AnyEpoch ->
            logs[latest].end[logs[last].current] = length;
            logs[latest].is_listed[logs[last].current] = true
        :: else
        fi;
        logs[latest].current = latest
    fi;
    printf("%d wins with %d entries of the log of %d\n", latest, length, from)
}

/* A member has the first `length` entries that the primary of `from` had, and that primary's ID. The latest primary is asked. */
inline judge(from, length) {
    is_prefix = length <= logs[latest].length;
    for (i : 0 .. length - 1) { is_prefix = is_prefix && logs[latest].entry[i] == logs[from].entry[i] }
    resumes = from == latest || logs[latest].is_listed[from] && (length + (FAULT == OneShort) <= logs[latest].end[from] || FAULT == ForEver);
    printf("%d is asked by a member with %d entries of its log\n", from, length);
    assert(!resumes || is_prefix);
    /* A standby takes an ID only from a primary whose first record is committed, and so is in every later log. */
    has_record = false;
    for (i : 0 .. LENGTH - 1) { has_record = has_record || logs[latest].entry[i] == from }
    assert(EARLIER || !has_record || resumes == is_prefix)
}

active proctype group() {
    byte i, last, from, length;
    bool is_prefix, resumes, has_record, is_earlier;
    d_step { logs[1].length = 1; logs[1].entry[0] = 1; logs[1].current = 1 }
    do
    :: atomic {
        select(from : 1 .. EPOCHS);
        select(length : 1 .. LENGTH);
        if
        :: from > latest || length > logs[from].length
        :: else ->
            if
            /* Any primary writes, also one that has been replaced. */
            :: length == logs[from].length && length < LENGTH ->
                logs[from].entry[length] = from;
                logs[from].length++;
                printf("%d writes\n", from)
            :: latest < EPOCHS && length < LENGTH -> is_earlier = false; win(from, length, is_earlier)
            :: latest < EPOCHS && length < LENGTH && EARLIER -> is_earlier = true; win(from, length, is_earlier)
            :: judge(from, length)
            fi
        fi;
        i = 0; last = 0; from = 0; length = 0;
        is_prefix = false; resumes = false; has_record = false; is_earlier = false
    }
    od
}
